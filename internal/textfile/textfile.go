// Package textfile reads text files as editors and shells save them.
package textfile

import (
	"crypto/tls"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte order mark, and converts to UTF-8 if the mark says UTF-16. Text without a
// mark is returned as it is.
func Decode(raw []byte) []byte {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	if err != nil {
		return raw // the caller's parser says what is wrong with it
	}
	return text
}

// Read is os.ReadFile followed by Decode.
func Read(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Decode(raw), nil
}

// KeyPair is tls.LoadX509KeyPair for files that may have a byte order mark.
func KeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := Read(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
