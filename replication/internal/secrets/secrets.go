// Package secrets finds, stores and rotates the secrets with which the nodes of a cluster
// authenticate each other.
package secrets

import (
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/datadir"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Keyring holds the secrets of one node. The configuration fields are those of replication.Config.
type Keyring struct {
	Background *background.Runner
	Log        *slog.Logger

	Closed       bool
	FS           vfs.FS
	Join         []string
	MetadataPath string
	NodeID       string
	Peer         string
	Secret       string
	SecretFile   string

	// Use puts rotated secrets into service.
	Use func([]transport.Secret) error

	// Current are the secrets at the start, the newest first. There are none if the whole cluster is
	// on loopback.
	Current []transport.Secret
	// JoinToken is the secret if this start created it.
	JoinToken string
	unsaved   bool
}

const (
	FileName     = "cluster.secret"
	givenName    = "cluster.secret.given" // fingerprints of the text that a start was given last
	MaxFileSize  = 4 << 10                // bytes; a secret has some 70, and there are two or three while they are changed
	secretPoll   = 5 * time.Second
	opSecret     = vfs.Op("secret.write")
	opSecretRead = vfs.Op("secret.read")
	opGiven      = vfs.Op("secret.given")
)

// find finds the secrets that this node trusts, the current one first: those it
// is given, else those it was given before (cluster.secret under the metadata path). A text that
// the last start was given already is no news: what was changed since counts.
// A node that founds a cluster makes one if it can be reached from other machines or asks its clients for
// credentials. None is left to other nodes on loopback, which talk in the clear then, and to a node alone.
// It writes nothing; fresh: they have to be kept.
func (kr *Keyring) find() (fresh bool, err error) {
	id, err := steward.LoadIdentity(kr.FS, kr.MetadataPath)
	if err != nil {
		return false, err
	}
	if kr.Peer == "" && kr.hasOthers(id) {
		return false, object.Errorf(object.KindInvalid, "this store belongs to a cluster of several nodes: give the address of its port for them (-http)")
	}
	kept, err := kr.Stored(id)
	if err != nil {
		return false, err
	}
	given, err := kr.givenSecrets()
	switch {
	case errors.Is(err, fs.ErrNotExist) && id == nil && len(kept) == 0 && len(kr.Join) == 0:
		kr.makeSecret() // the file is made with the cluster
		return true, nil
	case err != nil:
		return false, err
	}
	if len(kept) > 0 && kr.SecretFile == "" && len(given) > 0 {
		before, err := datadir.ReadPrefix(kr.FS, opSecretRead, filepath.Join(kr.MetadataPath, givenName), MaxFileSize)
		if err != nil {
			return false, err
		}
		if string(before) == prints(given) {
			if given[0] != kept[0] {
				kr.Log.Info("the secret that this node was started with is an old one: it goes on with those in "+FileName, "given", given[0].Fingerprint(), "current", kept[0].Fingerprint())
			}
			given = nil
		}
	}
	switch {
	case len(given) > 0:
		kr.Current = given
		return !slices.Equal(given, kept) || kr.Secret != "", nil
	case len(kept) > 0:
		kr.Current = kept
		_, err := kr.FS.Stat(opSecretRead, filepath.Join(kr.MetadataPath, FileName))
		if errors.Is(err, fs.ErrNotExist) {
			return true, nil // they were found with the cluster's name
		}
		return false, err
	case kr.Peer == "":
		return false, nil
	case id == nil && len(kr.Join) > 0:
		if !OnLoopback(append(kr.Join, kr.Peer)...) {
			return false, object.Errorf(object.KindInvalid, "joining %s needs the cluster's secret: give the join token that its first node printed, which is in %s under that node's metadata path (--cluster-secret-file, or BUCKETDB_CLUSTER_SECRET)",
				kr.Join[0], FileName)
		}
		return false, nil
	case OnLoopback(kr.Peer) && (!kr.Closed || kr.hasOthers(id)):
		if kr.Closed {
			kr.Log.Warn("this cluster has no secret, so programs on this machine need no credentials at the port for other nodes: stop all its nodes, and start each with the same --cluster-secret-file", "port", kr.Peer)
		}
		return false, nil
	case kr.hasOthers(id):
		return false, object.Errorf(object.KindInvalid, "this cluster has no secret, and %s can be reached from other machines: stop all its nodes, and start each with the same --cluster-secret-file", kr.Peer)
	}
	kr.makeSecret()
	return true, nil
}

// prints are the fingerprints of secrets, one a line.
func prints(secrets []transport.Secret) (text string) {
	for _, s := range secrets {
		text += s.Fingerprint() + "\n"
	}
	return text
}

func (kr *Keyring) makeSecret() {
	made := transport.NewSecret()
	kr.Current, kr.JoinToken = []transport.Secret{made}, made.Reveal()
}

// hasOthers reports whether the cluster had other nodes when this one looked last.
func (kr *Keyring) hasOthers(id *steward.Identity) bool {
	if id == nil {
		return false
	}
	for node := range id.Peers {
		if string(node) != kr.NodeID {
			return true
		}
	}
	return false
}

// Stored are those of the last start. The file comes first; without it, what was
// kept with the cluster's name.
func (kr *Keyring) Stored(id *steward.Identity) ([]transport.Secret, error) {
	path := filepath.Join(kr.MetadataPath, FileName)
	text, err := datadir.ReadPrefix(kr.FS, opSecretRead, path, MaxFileSize)
	if err != nil || text == nil {
		if id != nil && err == nil {
			return id.Secrets, nil
		}
		return nil, err
	}
	secrets, err := parse(string(text))
	if err != nil {
		return nil, object.Errorf(object.KindCorrupt, "%s: %w: restore the file from a backup or from another node; a node alone may remove it", path, err)
	}
	return secrets, nil
}

// givenSecrets are those of the configuration.
func (kr *Keyring) givenSecrets() ([]transport.Secret, error) {
	text := kr.Secret
	if path := kr.SecretFile; path != "" {
		if text != "" {
			return nil, object.Errorf(object.KindInvalid, "the cluster's secret is given twice, as a text and as the file %s: give one of them", path)
		}
		b, err := datadir.ReadPrefix(kr.FS, opSecretRead, path, MaxFileSize)
		if err == nil && b == nil {
			err = fs.ErrNotExist
		}
		if err != nil {
			return nil, object.Errorf(object.KindInvalid, "the cluster's secret cannot be read: copy the file from the cluster's first node: %s: %w", path, err)
		}
		if text = string(b); strings.TrimSpace(text) == "" {
			return nil, object.Errorf(object.KindInvalid, "%s is empty: put the join token into it", path)
		}
	}
	if text == "" {
		return nil, nil
	}
	secrets, err := parse(text)
	if err != nil {
		return nil, object.Errorf(object.KindInvalid, "the cluster's secret: %w", err)
	}
	return secrets, nil
}

// parse reads one secret a line, the current one first; empty lines and those
// that begin with # are for people.
func parse(text string) (secrets []transport.Secret, err error) {
	for line := range strings.Lines(string(textfile.Decode([]byte(text)))) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		s, err := transport.ParseSecret(line)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(secrets, s) {
			secrets = append(secrets, s)
		}
	}
	if len(secrets) == 0 {
		return nil, object.Errorf(object.KindInvalid, "there is no secret in it")
	}
	return secrets, nil
}

// save writes them down before anybody is told; those that this start made
// also to the file that was to have them.
func (kr *Keyring) save(secrets []transport.Secret, created bool) error {
	var b strings.Builder
	for _, s := range secrets {
		b.WriteString(s.Reveal() + "\n")
	}
	if path := kr.SecretFile; path != "" && created {
		if err := vfs.WriteBytes(kr.FS, opSecret, path, 0o600, []byte(b.String())); err != nil {
			return object.Errorf(object.KindOf(err), "the new cluster's secret cannot be written to %s: %w", path, err)
		}
	}
	if err := vfs.WriteBytes(kr.FS, opSecret, filepath.Join(kr.MetadataPath, FileName), 0o600, []byte(b.String())); err != nil {
		return err
	}
	if kr.Secret == "" {
		return nil
	}
	// After the secrets: a crash in between has the same text taken once more.
	return vfs.WriteBytes(kr.FS, opGiven, filepath.Join(kr.MetadataPath, givenName), 0o600, []byte(prints(secrets)))
}

// forgetGiven drops what an earlier start was given as text, where this one was given
// none: the same text is news then. Before the secrets are kept: a crash in between
// leaves those of before, and the next text counts.
func (kr *Keyring) forgetGiven() error {
	if kr.Secret != "" {
		return nil
	}
	if err := kr.FS.Remove(opGiven, filepath.Join(kr.MetadataPath, givenName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return kr.FS.SyncDir(opGiven, kr.MetadataPath) // also what a start before removed
}

// Watch follows the file of the secrets, so that they are changed without a
// restart: add the new one everywhere, make it the first everywhere, take the old one out.
func (kr *Keyring) Watch() {
	if len(kr.Current) == 0 || kr.Peer == "" {
		return
	}
	path := kr.SecretFile
	if path == "" {
		path = filepath.Join(kr.MetadataPath, FileName)
	}
	now, seen := kr.Current, ""
	kr.Background.Every(secretPoll, func() {
		text, err := datadir.ReadPrefix(kr.FS, opSecretRead, path, MaxFileSize)
		if err == nil && text == nil {
			err = fs.ErrNotExist
		}
		if err == nil && string(text) == seen {
			return
		}
		var secrets []transport.Secret
		if err == nil {
			if secrets, err = parse(string(text)); err == nil && !slices.Equal(secrets, now) {
				err = kr.rotate(secrets)
			}
		}
		if err != nil {
			kr.Background.LogFailure("the cluster's secrets in "+path+" (the ones before stay in use)", err)
			return
		}
		now, seen = secrets, string(text)
	})
}

// rotate takes other secrets into use.
func (kr *Keyring) rotate(secrets []transport.Secret) error {
	var prints []string
	for _, s := range secrets {
		prints = append(prints, s.Fingerprint())
	}
	if kr.SecretFile != "" {
		if err := kr.save(secrets, false); err != nil {
			return err
		}
	}
	if err := kr.Use(secrets); err != nil {
		return err
	}
	kr.Log.Info("the cluster's secrets have changed; the first is current", "fingerprints", prints)
	return nil
}

// OnLoopback reports whether all of these, host:port, are of this machine alone.
func OnLoopback(addresses ...string) bool {
	for _, a := range addresses {
		host, _, err := net.SplitHostPort(a)
		if ip := net.ParseIP(host); err != nil || host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return false
		}
	}
	return true
}

// Load finds the secrets and sets Current. It writes nothing.
func (kr *Keyring) Load() (err error) {
	kr.unsaved, err = kr.find()
	return err
}

// Save makes what Load found durable. The node must own its directory.
func (kr *Keyring) Save() error {
	if err := kr.forgetGiven(); err != nil || !kr.unsaved {
		return err
	}
	return kr.save(kr.Current, kr.JoinToken != "")
}
