package renew

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SignIn is api.Client.SignIn.
type SignIn func(context.Context, api.NewSession) (api.Session, error)

func (f SignIn) term(ctx context.Context, proof api.NewSession) (Term, error) {
	requested := time.Now()
	s, err := f(ctx, proof)
	if err != nil {
		return Term{}, err
	}
	return TermOf(s, requested), nil
}

// TokenFile is a Source that exchanges the ID token in a file, which another program replaces.
type TokenFile struct {
	File   string
	SignIn SignIn
}

// Path implements Source.
func (f TokenFile) Path() string { return f.File }

// Next implements Source.
func (f TokenFile) Next(ctx context.Context, _ Term) (Term, error) {
	text, err := textfile.Read(f.File)
	if err != nil {
		return Term{}, err
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return Term{}, object.Errorf(object.KindInvalid, "the token file %s is empty", f.File)
	}
	return f.SignIn.term(ctx, api.NewSession{IDToken: token})
}

// loginVersion is the format of a login file.
const loginVersion = 1

// Login is what 'bucketdb login' stores.
type Login struct {
	Version int `json:"bucketdb_login"`
	// Endpoints and CAFile are those of the login. The renewal is a secret, and goes to no other cluster.
	Endpoints []string `json:"endpoints"`
	CAFile    string   `json:"ca_file,omitempty"`
	Term      Term     `json:"term"`
}

// ErrNoLogin is the error for a file that has something else.
var ErrNoLogin = object.Errorf(object.KindInvalid, "the file is not one that 'bucketdb login' has written")

// ReadLogin reads a login file. It does not read a pipe, which would leave nothing for other readers.
func ReadLogin(path string) (l Login, _ error) {
	info, err := os.Stat(path)
	if err != nil {
		return l, err
	}
	if !info.Mode().IsRegular() {
		return l, ErrNoLogin
	}
	text, err := os.ReadFile(path)
	switch {
	case err != nil:
		return l, err
	case !bytes.HasPrefix(text, []byte("{")) || json.Unmarshal(text, &l) != nil || l.Version == 0:
		return l, ErrNoLogin
	case l.Version > loginVersion:
		return l, object.Errorf(object.KindVersion, "%s was written by a newer BucketDB: upgrade this program", path)
	}
	return l, nil
}

// CheckReplaceable fails if a file exists that is not a login, such as one with a permanent key.
func CheckReplaceable(path string) error {
	if _, err := ReadLogin(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return object.Errorf(object.KindOf(err), "%s is left unchanged: %w", path, err)
	}
	return nil
}

// Store writes a new login, which only its user can read.
func Store(ctx context.Context, path string, l Login) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return locked(ctx, path, func() error { return l.write(path) })
}

// Remove deletes a login, so that no renewal which is under way brings it back.
func Remove(ctx context.Context, path string) error {
	if _, err := ReadLogin(path); err != nil {
		return err
	}
	return locked(ctx, path, func() error { return os.Remove(path) })
}

func (l Login) write(path string) error {
	l.Version = loginVersion
	text, err := json.MarshalIndent(l, "", "  ")
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*") // with mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(append(text, '\n'))
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// locked runs do while no other process changes a login. A provider that sees a refresh token twice
// takes it for stolen, and ends the login.
func locked(ctx context.Context, path string, do func() error) error {
	f, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDWR|noFollow, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // which unlocks it
	for {
		got, err := tryLock(f)
		if got {
			return do()
		}
		if err == nil {
			err = wait.Sleep(ctx, 20*time.Millisecond)
		}
		if err != nil {
			return object.WithOp(err, "lock "+f.Name(), "", "")
		}
	}
}

// LoginFile is a Source that renews a stored login, which several processes may share.
type LoginFile struct {
	File string
	// Connect returns how to sign in at the cluster of a login.
	Connect func(Login) (SignIn, error)
	// Accept, if set, reports whether a login is still for the cluster that the process uses.
	Accept func(Login) bool
}

func (f LoginFile) read() (Login, error) {
	l, err := ReadLogin(f.File)
	if err == nil && f.Accept != nil && !f.Accept(l) {
		return Login{}, object.Errorf(object.KindUnauthenticated, "the login in %s is now for another cluster", f.File)
	}
	return l, err
}

// Path implements Source.
func (f LoginFile) Path() string { return f.File }

// Next implements Source. It renews the login unless another process has.
func (f LoginFile) Next(ctx context.Context, current Term) (Term, error) {
	l, err := f.read()
	fresh := func() bool { return l.Term.Session.Token != current.Session.Token && !l.Term.due() }
	if err != nil || fresh() {
		return l.Term, err
	}
	err = locked(ctx, f.File, func() (err error) {
		if l, err = f.read(); err != nil || fresh() {
			return err
		}
		if l.Term.Session.Renewal == "" {
			return object.Errorf(object.KindUnauthenticated, "the provider gave this login no refresh token")
		}
		signIn, err := f.Connect(l)
		if err != nil {
			return err
		}
		next, err := signIn.term(ctx, api.NewSession{Renewal: l.Term.Session.Renewal})
		if err != nil {
			return err
		}
		l.Term = next
		return l.write(f.File)
	})
	return l.Term, err
}
