// Package types defines what the subsystems of a node share: options, results, IDs and error
// classes. Package replication exports most of them under the same names.
package types

import (
	"crypto/rand"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Token makes a mutation idempotent. The result is stored under (Session, Seq) until the client
// acknowledges it with Ack or the session ends. A retry with the same token gets that result.
type Token struct {
	Session object.ClientID // random, one per client process; zero: no token
	Seq     uint64          // starts at 1; unique to one mutation
	Ack     uint64          // results up to here are no longer needed
	Retry   bool            // this token may have been sent before
}

// RandomID returns a random identifier.
func RandomID() (u object.UploadID) {
	rand.Read(u[:]) // never fails (crypto/rand)
	return u
}

// NewContentID returns a random content ID.
func NewContentID() object.ContentID { return object.ContentID(RandomID()) }
