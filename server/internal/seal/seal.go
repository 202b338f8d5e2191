// Package seal encrypts and authenticates values that clients carry for the nodes, so that no node
// has to store them.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/fxamacker/cbor/v2"
)

// Purpose selects a key, so that a value which was sealed for one use opens for no other.
type Purpose string

// ErrInvalid means that a text was not sealed with this secret for this purpose.
var ErrInvalid = errors.New("it is damaged, was not issued by this cluster, or has been revoked with all others")

// Seal returns a value as URL-safe text.
func Seal[T any](secret []byte, purpose Purpose, value *T) (string, error) {
	aead, err := cipherFor(secret, purpose)
	if err != nil {
		return "", err
	}
	plain, err := cbor.Marshal(value)
	if err != nil {
		return "", err
	}
	return base64.RawURLEncoding.EncodeToString(aead.Seal(nil, nil, plain, nil)), nil
}

// Open returns the value that Seal made a text of. It decodes nothing that is not authentic.
func Open[T any](secret []byte, purpose Purpose, text string) (*T, error) {
	aead, err := cipherFor(secret, purpose)
	if err != nil {
		return nil, ErrInvalid
	}
	sealed, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || strings.ContainsAny(text, "\r\n") { // the decoder skips them, and a value must have one text
		return nil, ErrInvalid
	}
	plain, err := aead.Open(nil, nil, sealed, nil)
	value := new(T)
	if err != nil || cbor.Unmarshal(plain, value) != nil {
		return nil, ErrInvalid
	}
	return value, nil
}

func cipherFor(secret []byte, purpose Purpose) (cipher.AEAD, error) {
	if len(secret) == 0 { // anyone could derive that key
		return nil, errors.New("the cluster has no secret for temporary credentials")
	}
	key, err := hkdf.Key(sha256.New, secret, nil, "bucketdb "+string(purpose), 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
