package kafka

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// An origin names the log to which a commit belongs. Before Kafka 4.2, a commit for a deleted topic
// is stored for the next topic of that name, and only the origin shows that. The zero value is
// unknown, as with brokers before Kafka 2.8.
//
// The origin follows the base64 of the checkpoint. It has 72 bits, the highest first:
//
//	version  8 bits
//	cluster  the first 32 bits of the SHA-256 of the cluster's ID
//	topic    the first 32 bits of the SHA-256 of the topic's ID
//
// A 0 is written as a line feed, and a 1 as a carriage return. A decoder of base64 skips these, so
// a release that knows no origin still reads the checkpoint. It would ignore the whole metadata
// after any other addition, and repeat settled records.
type origin struct{ cluster, topic uint32 }

const (
	originVersion = "00000001"
	originLength  = len(originVersion) + 64
)

const lineBreaks = "\n\r"

// These translate between binary digits and line breaks.
var (
	toLineBreaks   = strings.NewReplacer("0", "\n", "1", "\r")
	fromLineBreaks = strings.NewReplacer("\n", "0", "\r", "1")
)

func newOrigin(clusterID string, topicID [16]byte) origin {
	if clusterID == "" || topicID == [16]byte{} {
		return origin{}
	}
	cluster, topic := sha256.Sum256([]byte(clusterID)), sha256.Sum256(topicID[:])
	return origin{binary.BigEndian.Uint32(cluster[:]), binary.BigEndian.Uint32(topic[:])}
}

// suffix returns the end of the metadata.
func (o origin) suffix() string {
	if o == (origin{}) {
		return ""
	}
	return toLineBreaks.Replace(fmt.Sprintf("%s%032b%032b", originVersion, o.cluster, o.topic))
}

// parseOrigin returns the origin in the metadata of a commit, or the zero value.
func parseOrigin(metadata string) origin {
	suffix := metadata[len(strings.TrimRight(metadata, lineBreaks)):]
	bits, isKnown := strings.CutPrefix(fromLineBreaks.Replace(suffix), originVersion)
	n, err := strconv.ParseUint(bits, 2, 64)
	if !strings.HasPrefix(metadata, metadataPrefix) || len(suffix) != originLength || !isKnown || err != nil {
		return origin{}
	}
	return origin{uint32(n >> 32), uint32(n)}
}

// replaces reports whether the other origin is another topic in the same cluster. A commit from
// another cluster was carried over on purpose.
func (o origin) replaces(other origin) bool {
	return o != (origin{}) && o.cluster == other.cluster && o.topic != other.topic
}
