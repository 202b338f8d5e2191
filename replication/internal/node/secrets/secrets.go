// Package secrets finds, stores and rotates the secrets with which the nodes of a cluster
// authenticate each other.
//
// The source that changed last wins. In order of precedence:
//
//  1. A configured file.
//  2. A configured text, if it differs from the previous start's (cluster.secret.given has its
//     fingerprints), so that a unit file cannot undo a rotation.
//  3. cluster.secret in the metadata path.
//  4. CLUSTER.json.
//
// The result is written to cluster.secret, then the fingerprints, and the reconciler copies it to
// CLUSTER.json; the next start repairs a crash in between. An unreadable secret is an error, because
// other nodes may hold it. Only a configured file replaces it.
package secrets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	FileName     = "cluster.secret"
	givenName    = "cluster.secret.given" // fingerprints of the last configured text
	MaxFileSize  = 4 << 10                // bytes; a rotation needs three secrets of about 70
	pollInterval = 5 * time.Second
	opSecret     = vfs.Op("secret.write")
	opSecretRead = vfs.Op("secret.read")
	opGiven      = vfs.Op("secret.given")
)

// Keyring holds the secrets of one node. The configuration fields are those of replication.Config.
type Keyring struct {
	Log *slog.Logger

	RequiresAuth bool
	FS           vfs.FS
	Join         []string
	MetadataPath string
	NodeID       string
	Peer         string
	Secret       string
	SecretFile   string

	// Use puts rotated secrets into service.
	Use func([]transport.Secret) error

	// Current holds the secrets at the start, the current one first. It is empty if the cluster has
	// none.
	Current []transport.Secret
	// JoinToken is the secret if this start created it.
	JoinToken string
	unsaved   bool
}

// Load finds the secrets and sets Current. It writes nothing.
func (kr *Keyring) Load() (err error) {
	kr.unsaved, err = kr.find()
	return err
}

// find sets Current by the package's order of precedence, and reports whether it must be saved. It
// writes nothing.
//
// A founding node generates a secret if other machines can reach it or its clients need
// credentials. Standalone nodes and other clusters on loopback have none, and the latter
// communicate in plaintext.
func (kr *Keyring) find() (fresh bool, err error) {
	id, err := steward.LoadIdentity(kr.FS, kr.MetadataPath)
	if err != nil {
		return false, err
	}
	if kr.Peer == "" && kr.hasOthers(id) {
		return false, object.Errorf(object.KindInvalid,
			"this store belongs to a cluster of several nodes: give the address at which they reach this one (--http)")
	}
	stored, err := kr.Stored(id)
	if object.IsKind(err, object.KindCorrupt) && id != nil && kr.SecretFile != "" {
		kr.Log.Warn("replacing the damaged " + FileName + " with the configured secrets")
	} else if err != nil {
		return false, err
	}
	given, err := kr.givenSecrets()
	switch {
	case errors.Is(err, fs.ErrNotExist) && id == nil && len(stored) == 0 && len(kr.Join) == 0:
		kr.generate() // Save creates the missing file
		return true, nil
	case err != nil:
		return false, err
	}
	if len(stored) > 0 && kr.SecretFile == "" && len(given) > 0 {
		before, err := datadir.ReadPrefix(kr.FS, opSecretRead, filepath.Join(kr.MetadataPath, givenName), MaxFileSize)
		if err != nil {
			return false, err
		}
		if string(before) == fingerprints(given) {
			if given[0] != stored[0] {
				kr.Log.Info("the configured secret is outdated: using the secrets in "+FileName, "given",
					given[0].Fingerprint(), "current", stored[0].Fingerprint())
			}
			given = nil
		}
	}
	switch {
	case len(given) > 0:
		kr.Current = given
		return !slices.Equal(given, stored) || kr.Secret != "", nil
	case len(stored) > 0:
		kr.Current = stored
		_, err := kr.FS.Stat(opSecretRead, filepath.Join(kr.MetadataPath, FileName))
		if errors.Is(err, fs.ErrNotExist) {
			return true, nil // they came from CLUSTER.json
		}
		return false, err
	case kr.Peer == "":
		return false, nil
	case id == nil && len(kr.Join) > 0:
		if !OnLoopback(append(kr.Join, kr.Peer)...) {
			return false, object.Errorf(object.KindInvalid, "joining %s needs the cluster's secret: "+
				"give the one in %s under the metadata path of its first node "+
				"(--cluster-secret-file, or BUCKETDB_CLUSTER_SECRET)",
				kr.Join[0], FileName)
		}
		return false, nil
	case OnLoopback(kr.Peer) && (!kr.RequiresAuth || kr.hasOthers(id)):
		if kr.RequiresAuth {
			kr.Log.Warn("this cluster has no secret, so programs of this user can use the peer port without "+
				"credentials: stop all nodes, and start each with the same --cluster-secret-file", "port", kr.Peer)
		}
		return false, nil
	case kr.hasOthers(id):
		return false, object.Errorf(object.KindInvalid, "this cluster has no secret, "+
			"and %s can be reached from other machines: stop all its nodes, and start each with the same "+
			"--cluster-secret-file", kr.Peer)
	}
	kr.generate()
	return true, nil
}

func (kr *Keyring) generate() {
	secret := transport.NewSecret()
	kr.Current, kr.JoinToken = []transport.Secret{secret}, secret.Reveal()
}

// hasOthers reports whether the stored identity lists other nodes.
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

// Stored returns the secrets of the previous start, from cluster.secret or else from id.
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
	if err != nil && id != nil && len(id.Secrets) > 0 {
		return nil, object.Errorf(object.KindCorrupt, "%s: %w: restore the file from another node, "+
			"or return to the secrets of the last run with `rm %s`", path, err, escape.Shell(path))
	}
	if err != nil {
		return nil, object.Errorf(object.KindCorrupt,
			"%s: %w: restore the file from a backup or from another node; on a single node you may remove it", path, err)
	}
	return secrets, nil
}

// givenSecrets returns the configured secrets.
func (kr *Keyring) givenSecrets() ([]transport.Secret, error) {
	text := kr.Secret
	if path := kr.SecretFile; path != "" {
		if text != "" {
			return nil, object.Errorf(object.KindInvalid,
				"the cluster's secret is given twice, as a text and as the file %s: give one of them", path)
		}
		b, err := datadir.ReadPrefix(kr.FS, opSecretRead, path, MaxFileSize)
		if err == nil && b == nil {
			err = fs.ErrNotExist
		}
		if err != nil {
			return nil, object.Errorf(object.KindInvalid,
				"the cluster's secret cannot be read: copy the file from the cluster's first node: %s: %w", path, err)
		}
		if text = string(b); strings.TrimSpace(text) == "" {
			return nil, object.Errorf(object.KindInvalid, "%s is empty: put the cluster's secret into it", path)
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

// parse reads one secret per line, the current one first. It skips blank lines and # comments.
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
		return nil, object.Errorf(object.KindInvalid, "no secret found")
	}
	return secrets, nil
}

// fingerprints returns the fingerprints of secrets, one per line.
func fingerprints(secrets []transport.Secret) (text string) {
	for _, s := range secrets {
		text += s.Fingerprint() + "\n"
	}
	return text
}

// Save makes what Load found durable. The node must own its directory.
func (kr *Keyring) Save() error {
	if err := kr.forgetGiven(); err != nil || !kr.unsaved {
		return err
	}
	return kr.save(kr.Current, kr.JoinToken != "")
}

// save writes secrets durably, which must happen before they are used. If this start created them,
// it also writes the configured file.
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
	// This comes last, so that after a crash the same text counts as new again.
	return vfs.WriteBytes(kr.FS, opGiven, filepath.Join(kr.MetadataPath, givenName), 0o600, []byte(fingerprints(secrets)))
}

// forgetGiven removes the fingerprints if this start has no configured text, so that any later text
// counts as new. It runs before save, so a crash in between leaves the previous secrets.
func (kr *Keyring) forgetGiven() error {
	if kr.Secret != "" {
		return nil
	}
	if err := kr.FS.Remove(opGiven, filepath.Join(kr.MetadataPath, givenName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return kr.FS.SyncDir(opGiven, kr.MetadataPath) // also covers a removal by an earlier start
}

// Task reloads the secrets when their file changes. To rotate without a restart, add the new secret
// on all nodes, move it first on all, then remove the old one.
func (kr *Keyring) Task() jobs.Task {
	path := cmp.Or(kr.SecretFile, filepath.Join(kr.MetadataPath, FileName))
	current, seen := kr.Current, ""
	return jobs.Task{First: pollInterval, Every: pollInterval, Run: func(context.Context) error {
		if len(current) == 0 || kr.Peer == "" {
			return jobs.ErrDone
		}
		text, err := datadir.ReadPrefix(kr.FS, opSecretRead, path, MaxFileSize)
		if err == nil && text == nil {
			err = fs.ErrNotExist
		}
		if err == nil && string(text) == seen {
			return nil
		}
		var secrets []transport.Secret
		if err == nil {
			if secrets, err = parse(string(text)); err == nil && !slices.Equal(secrets, current) {
				err = kr.rotate(secrets)
			}
		}
		if err != nil {
			return fmt.Errorf("cannot reload the cluster's secrets from %s (the previous ones stay in use): %w", path, err)
		}
		current, seen = secrets, string(text)
		return nil
	}}
}

// rotate puts new secrets into service.
func (kr *Keyring) rotate(secrets []transport.Secret) error {
	var fingerprints []string
	for _, s := range secrets {
		fingerprints = append(fingerprints, s.Fingerprint())
	}
	if kr.SecretFile != "" {
		if err := kr.save(secrets, false); err != nil {
			return err
		}
	}
	if err := kr.Use(secrets); err != nil {
		return err
	}
	kr.Log.Info("the cluster's secrets have changed; the first is current", "fingerprints", fingerprints)
	return nil
}

// OnLoopback reports whether every host:port address is on the loopback interface.
func OnLoopback(addresses ...string) bool {
	for _, a := range addresses {
		host, _, err := net.SplitHostPort(a)
		if ip := net.ParseIP(host); err != nil || host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return false
		}
	}
	return true
}
