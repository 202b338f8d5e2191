package auth

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// RootName is the file under the metadata path that has the root credentials.
const RootName = "root.credentials"

const opRoot = vfs.Op("root.write")

// Root is what a node's start came to.
type Root struct {
	Key
	Made bool // by this start: to be shown once
	// Old: the given credentials were replaced by others before, and do not count any more.
	Old  bool
	Path string // of the file that has them
}

// EnsureRoot gives the cluster its root credentials: the given ones (nil: none were given), else those
// that it has, else new ones. All nodes have the same; each keeps them in a file of mode 0600 in dir.
func EnsureRoot(ctx context.Context, node *replication.Node, given *api.Credentials, dir string) (Root, error) {
	r := Root{Path: filepath.Join(dir, RootName)}
	if given != nil {
		err := node.SetRoot(ctx, given.AccessKey, given.SecretKey, true)
		if r.Old = object.IsKind(err, object.KindStale); err != nil && !r.Old {
			return r, err
		}
	}
	key, err := rootOf(ctx, node)
	if err == nil && key.ID == "" {
		made := api.Credentials{AccessKey: "root-" + rand.Text()[:8], SecretKey: rand.Text() + rand.Text()[:14]}
		if err = node.SetRoot(ctx, made.AccessKey, made.SecretKey, false); err == nil {
			key, err = rootOf(ctx, node) // another node may have been first
		}
		r.Made = key.ID == made.AccessKey
	}
	if err != nil {
		return r, err
	}
	r.Key = key
	return r, keepRoot(r)
}

// RootKey returns root's access key, or the zero Key if EnsureRoot has not created one.
func (a *Authority) RootKey(ctx context.Context) (Key, error) { return rootOf(ctx, a.node) }

func rootOf(ctx context.Context, node *replication.Node) (Key, error) {
	users, err := node.UsersNow(ctx)
	if err != nil {
		return Key{}, err
	}
	u := users.ByName[control.RootUser]
	if u == nil || len(u.Keys) == 0 {
		return Key{}, nil
	}
	return Key{ID: u.Keys[0].ID, Secret: u.Keys[0].Secret, User: control.RootUser}, nil
}

// keepRoot writes the file, unless it is as it has to be.
func keepRoot(r Root) error {
	text := api.Credentials{AccessKey: r.ID, SecretKey: r.Secret}.Text()
	old, err := os.ReadFile(r.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if string(old) == text {
		return nil
	}
	return vfs.WriteBytes(vfs.OS(), opRoot, r.Path, 0o600, []byte(text))
}

// known are passwords that everybody tries first.
var known = []string{"minioadmin", "minio123", "bucketdb", "password", "password1", "password123", "passw0rd", "changeme", "change-me", "changeit", "adminadmin",
	"administrator", "admin123", "rootroot", "rootpass", "rootpassword", "secretkey", "secret123", "12345678", "123456789", "1234567890", "qwertyui", "qwerty123", "letmein1", "testtest", "test1234"}

// CheckGuessable refuses credentials that everybody tries first: a node that other machines reach must not have them.
func CheckGuessable(c api.Credentials) error {
	secret := strings.ToLower(c.SecretKey)
	if slices.Contains(known, secret) || strings.EqualFold(secret, c.AccessKey) {
		return object.Errorf(object.KindPermission, "the root password is easy to guess, and this node is reachable from other machines: choose another, or omit it to have one generated")
	}
	return nil
}
