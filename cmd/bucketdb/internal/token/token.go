// Package token is the text by which an invited machine or client finds its cluster, verifies it, and
// proves its invitation.
package token

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// Kind says whom a token invites. It is the first part of the token's text.
type Kind string

// The kinds of tokens.
const (
	Join    Kind = "bdbjoin1"
	Connect Kind = "bdbconnect1"
)

const (
	secretLength   = 26 // of rand.Text, which has 128 bits
	pinLength      = sha256.Size
	checksumLength = 8 // hexadecimal digits
)

// Token is the content of a token. Its text is KIND.BODY.CHECKSUM, and BODY is the secret, the pin and the
// endpoints in base64url.
type Token struct {
	Kind   Kind
	Secret string
	// Pin is the SHA-256 of the invitation's authorities. Those are empty if the system's apply.
	Pin       [pinLength]byte
	Endpoints []string
}

// New generates a token that pins some authorities, which are in PEM.
func New(kind Kind, endpoints []string, authorities string) Token {
	return Token{Kind: kind, Secret: rand.Text()[:secretLength], Pin: sha256.Sum256([]byte(authorities)), Endpoints: endpoints}
}

// ID returns the ID of the token's invitation.
func (t Token) ID() string { return api.InvitationID(t.Secret) }

// Text returns the token as one word that a shell needs no quotes for.
func (t Token) Text() string {
	body := t.Secret + string(t.Pin[:]) + strings.Join(t.Endpoints, " ")
	text := string(t.Kind) + "." + base64.RawURLEncoding.EncodeToString([]byte(body))
	return text + "." + checksum(text)
}

// Command returns the command that uses the token.
func (t Token) Command() string { return t.Kind.command() + " " + t.Text() }

func (k Kind) command() string {
	if k == Join {
		return "bucketdb setup --join"
	}
	return "bucketdb connect"
}

func checksum(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:checksumLength/2])
}

var errDamaged = errors.New("the token is cut off or has a typo: copy it again")

// Parse reads the one token in a text, which must be of a kind. The text may be the whole command, and may
// have been wrapped by a terminal or a mail program. No error repeats it, since it is secret.
func Parse(text string, want Kind) (Token, error) {
	text = strings.Join(strings.Fields(text), "")
	switch count := strings.Count(text, string(Join)+".") + strings.Count(text, string(Connect)+"."); {
	case count > 1:
		return Token{}, fmt.Errorf("there are %d tokens: give one", count)
	case count == 0 && strings.Contains(text, "bdb1-"):
		return Token{}, errors.New("this is the cluster's secret, not a token: 'bucketdb invite' creates one")
	case count == 0:
		return Token{}, fmt.Errorf("this is not a token, which begins with %s: 'bucketdb invite' creates one", want)
	}
	_, rest, found := strings.Cut(text, string(want)+".")
	if !found && want == Join {
		return Token{}, fmt.Errorf("this token connects a client, and cannot join a node: use it with '%s'", Connect.command())
	}
	if !found {
		return Token{}, fmt.Errorf("this token joins a node, and cannot connect a client: use it with '%s'", Join.command())
	}
	encoded, tail, _ := strings.Cut(rest, ".")
	body, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || len(body) <= secretLength+pinLength || !strings.HasPrefix(tail, checksum(string(want)+"."+encoded)) {
		return Token{}, errDamaged
	}
	return Token{Kind: want, Secret: string(body[:secretLength]), Pin: [pinLength]byte(body[secretLength:]),
		Endpoints: strings.Split(string(body[secretLength+pinLength:]), " ")}, nil
}
