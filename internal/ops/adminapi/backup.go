package adminapi

import (
	"bytes"
	"strconv"
)

// A backup of package raft does not name its group. So the handler appends a line with the name, which
// raft never reads, because the header of the backup has its size.
const groupLinePrefix = "\nparley group v1 "

// MaxGroupLine is the largest size of that line in bytes.
const MaxGroupLine = 2048

// GroupLine returns the line that follows a backup of a group.
func GroupLine(group string) string { return groupLinePrefix + strconv.Quote(group) + "\n" }

// ParseGroupLine returns the group that the last bytes of a backup name.
func ParseGroupLine(end []byte) (group string, found bool) {
	i := bytes.LastIndex(end, []byte(groupLinePrefix))
	if i < 0 {
		return "", false
	}
	quoted, complete := bytes.CutSuffix(end[i+len(groupLinePrefix):], []byte("\n"))
	group, err := strconv.Unquote(string(quoted))
	return group, complete && err == nil
}
