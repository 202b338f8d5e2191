// Package cborpage is the CBOR form of directory listings and of inodes' records, which a client can
// request in place of JSON because it decodes several times faster.
//
// It has the fields of the JSON form. Inode IDs, file types and times are integers, and all other
// values of JSON's string type are byte strings, since names need not be UTF-8.
package cborpage

import "github.com/fxamacker/cbor/v2"

// MediaType is the value for Accept and Content-Type.
const MediaType = "application/cbor"

var (
	// The options are valid, so there is no error.
	encoder, _ = cbor.EncOptions{String: cbor.StringToByteString}.EncMode()
	decoder, _ = cbor.DecOptions{ByteStringToString: cbor.ByteStringToStringAllowed}.DecMode()
)

// Marshal encodes a page by its fields' JSON tags.
func Marshal(page any) ([]byte, error) { return encoder.Marshal(page) }

// Unmarshal decodes what Marshal wrote. It ignores unknown fields.
func Unmarshal(raw []byte, page any) error { return decoder.Unmarshal(raw, page) }
