//go:build !at_e629415 && !at_0300146 && !at_4d618e6 && !at_8e4f8b9 && !at_c58def4 && !at_32999bc && !at_37953a1 && !at_44fffac && !at_83bee2e && !at_bb2b764 && !at_5fc21cc && !at_c6c0048 && !at_b975c7d && !at_291634a && !at_cf13e07 && !at_b7a57d9 && !at_474f0b2

package main

import (
	"bytes"
	"os"

	"github.com/parley-go/parley/pubsub"
)

func init() { kinds["pubsub/backup"] = kind{writeLogBackup, readLogBackup} }

func writeLogBackup() {
	writeLog()
	l := openLog()
	var b bytes.Buffer
	check(l.Backup(ctx, &b))
	check(l.Close())
	check(os.RemoveAll("log"))
	save("backup", b.Bytes())
}

func readLogBackup() {
	check(pubsub.RestoreLog(ctx, "log", bytes.NewReader(load("backup"))))
	readLog()
}
