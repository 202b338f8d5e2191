package datadir

import (
	"encoding/json"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// formatFirst is the directory format of a store that uses no feature. It rises with the first
// feature that an older build would mishandle.
const formatFirst = 1

// Identity describes a store. It is kept in the metadata path, and each storage path repeats the
// store's ID, so that directories that do not belong together are refused before they are used.
type Identity struct {
	Version    int    `json:"version"`
	Revision   uint64 `json:"revision,omitempty"` // of Version, since formats.Revisions
	Store      string `json:"store"`
	Partitions int    `json:"partitions,omitempty"` // announced data partitions, as last adopted
	Node       string `json:"node,omitempty"`
	Cluster    string `json:"cluster,omitempty"` // written before the cluster is founded
	Disk       string `json:"disk,omitempty"`    // of a storage path
}

// NewDiskID returns a random ID for a data disk.
func NewDiskID() string { return types.RandomID().String()[:12] }

// ReadIdentity reads the identity in dir, or returns nil if there is none.
func ReadIdentity(f vfs.FS, dir string) (*Identity, error) {
	b, err := ReadPrefix(f, OpRead, filepath.Join(dir, identityFile), 64<<10)
	if err != nil || b == nil {
		return nil, err
	}
	var ident Identity
	if err := json.Unmarshal(b, &ident); err != nil || ident.Store == "" {
		return nil, object.Errorf(object.KindCorrupt, "%s in %s cannot be read: restore it from a backup", identityFile, dir)
	}
	if ident.Version > formats.Directory {
		return nil, object.Errorf(object.KindVersion,
			"%s was written by a newer BucketDB (format %d; this program supports %d): upgrade this program",
			dir, ident.Version, formats.Directory)
	}
	if protocol := formats.SealOf(ident.Version); protocol != 0 && ident.Revision != formats.RevisionOf(protocol) {
		return nil, object.Errorf(object.KindVersion, "%s was written by another build of BucketDB %s (revision %d of format %d; "+
			"this program supports revision %d): builds between two releases do not share data, so move it with a backup",
			dir, formats.ReleaseOf(protocol), ident.Revision, ident.Version, formats.RevisionOf(protocol))
	}
	return &ident, nil
}

// setFormat sets the directory format, and the revision that goes with it.
func (ident *Identity) setFormat(version int) {
	ident.Version, ident.Revision = version, formats.RevisionOf(formats.SealOf(version))
}

// WriteIdentity writes the identity in dir, atomically and durably.
func WriteIdentity(f vfs.FS, dir string, ident *Identity) error {
	b, err := json.MarshalIndent(ident, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteBytes(f, opWrite, filepath.Join(dir, identityFile), 0o644, append(b, '\n'))
}

// ErrBadIdentity returns the error for an identity file with a malformed ID.
func (d *Dir) ErrBadIdentity() error {
	return object.Errorf(object.KindCorrupt, "%s in %s has an invalid store or cluster ID: restore it from a backup",
		identityFile, d.MetadataPath)
}

// AdoptFormat raises the directory format as far as a control state needs it, so that builds which
// would misread the store refuse it. After a failure the next call tries again. Calls must not
// overlap.
func (d *Dir) AdoptFormat(s *control.State) error {
	if to := formatFor(s); to > max(formatFirst, d.adopted) {
		if err := d.raiseFormat(to); err != nil {
			return err
		}
		d.adopted = to
	}
	return nil
}

// Seal stores the directory format of a protocol, so that earlier releases refuse the store from
// then on.
func (d *Dir) Seal(protocol uint64) error { return d.raiseFormat(formats.DirectoryOf(protocol)) }

// SealedFor returns the newest protocol for which the store is sealed, or 0.
func (d *Dir) SealedFor() uint64 { return d.sealedFor.Load() }

// Sealed reports whether the store has the newest directory format.
func (d *Dir) Sealed() bool { return d.SealedFor() == formats.Protocol }

// IsOutdated reports whether the store had a format from before formats.Baseline when it was claimed.
// One that is about to join a cluster has none yet.
func (d *Dir) IsOutdated() bool {
	return formatFirst < d.Identity.Version && d.Identity.Version < formats.Baseline.Directory()
}

// AdoptPartitions stores the number of announced partitions, for the commands that work on a stopped
// node. Older builds compare it with their flag.
func (d *Dir) AdoptPartitions(s *control.State) error {
	count := s.AnnouncedPartitions()
	if int64(count) == d.partitions.Load() {
		return nil
	}
	d.rewriting.Lock()
	defer d.rewriting.Unlock()
	ident, err := ReadIdentity(d.FS, d.MetadataPath)
	if err != nil || ident == nil {
		return err
	}
	ident.Partitions = count
	if err := WriteIdentity(d.FS, d.MetadataPath, ident); err != nil {
		return err
	}
	d.partitions.Store(int64(count))
	return nil
}

// Allows reports whether the adopted format keeps out the builds that lack a feature. Calls must not
// overlap with AdoptFormat.
func (d *Dir) Allows(f formats.Feature) bool { return d.adopted >= f.Directory() }

// formatFor returns the directory format that a state needs. Features from before the protocol
// floor existed show in their records.
func formatFor(s *control.State) int {
	format := formats.DirectoryOf(s.Floor.Version)
	switch {
	case len(s.Webhooks) > 0:
		return max(format, formats.Webhooks.Directory())
	case len(s.Encrypted) > 0:
		return max(format, formats.Encryption.Directory())
	case len(s.Versioned) > 0:
		return max(format, formats.Versioning.Directory())
	}
	return format
}

// raiseFormat raises the directory format to at least the given version.
func (d *Dir) raiseFormat(to int) error {
	d.rewriting.Lock()
	defer d.rewriting.Unlock()
	ident, err := ReadIdentity(d.FS, d.MetadataPath)
	if err != nil {
		return err
	}
	if ident == nil {
		return object.Errorf(object.KindCorrupt, "%s has lost its file %s: restore it from a backup", d.MetadataPath, identityFile)
	}
	// After a failed write the file may have the version, but not durably.
	if ident.Version < to || d.unsynced {
		ident.setFormat(max(to, ident.Version))
		err = WriteIdentity(d.FS, d.MetadataPath, ident)
		if d.unsynced = err != nil; err != nil {
			return err
		}
	}
	d.sealedFor.Store(formats.SealOf(ident.Version))
	return nil
}
