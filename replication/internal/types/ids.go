// Package types defines the nouns that the subsystems of a node share: options, results, ids and
// classes of errors. Package replication exports most of them under the same names.
package types

import (
	"crypto/rand"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Token makes a mutation exactly-once: its result is kept under (Session, Seq)
// until the client acknowledges it (Ack: every sequence up to it is done with)
// or its session ends. A retry with the same token gets the first one's result.
type Token struct {
	Session object.ClientID // random, one per client process; zero: no token
	Seq     uint64          // counts from 1; one number, one mutation
	Ack     uint64          // results up to here are no longer needed
	Retry   bool            // this token may have been sent before
}

func RandomID() (u object.UploadID) {
	rand.Read(u[:]) // never fails (crypto/rand)
	return u
}

func NewContentID() object.ContentID { return object.ContentID(RandomID()) }
