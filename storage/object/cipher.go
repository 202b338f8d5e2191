package object

// SSE is the server-side encryption that a file was made with. (Each extent has a Cipher of its own.)
type SSE struct {
	// Check is empty where the keys are the cluster's. Else the client keeps the key and gives it with each
	// request: a salt, and the HMAC of that under the key.
	Check []byte `cbor:"1,keyasint,omitempty"`
}

// Customer reports whether the key is the client's, and so not here.
func (s *SSE) Customer() bool { return s != nil && len(s.Check) > 0 }

// Cipher says how bytes are encrypted: AES-256-CTR under a key that is derived from another and the nonce
// (package internal/sse), so a byte's place in the keystream is all that it takes to read it.
type Cipher struct {
	Key   string   `cbor:"1,keyasint,omitempty"` // id of the master key; "": the client's
	Nonce [16]byte `cbor:"2,keyasint"`
	// Check is of the derived key: bytes that are decrypted with another one look like any.
	Check [4]byte `cbor:"3,keyasint"`
	// From is the place in the keystream of the chunk's first byte: others than 0 are of ciphertext that was moved to another chunk.
	From int64 `cbor:"4,keyasint,omitempty"`
}
