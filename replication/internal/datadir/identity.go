package datadir

import (
	"encoding/json"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	FormatNewest     = 20 // the newest that this release supports
	formatFirst      = 1
	formatVersioning = 2  // would not keep versions
	formatEncryption = 3  // would read encrypted content as plaintext
	formatWebhooks   = 4  // would change objects without webhook events
	formatDrafts     = 5  // would lose drafts when it replays the log
	formatUnified    = 6  // would replay a log of protocol 8 to a different state
	formatJournal    = 7  // would not replay the chunk journal
	formatClaims     = 8  // would replay deferred creates with other inode IDs
	formatSnapshots  = 9  // would reclaim what snapshots keep
	formatPages      = 10 // would not read paged chunks
	formatConditions = 11 // would replay queued calls that their conditions refused
	formatTenants    = 12 // would ignore bucket labels and quota grants
	formatWhiteouts  = 13 // would replay a rename without its whiteout
	formatTrees      = 14 // would not replay the queued content of a file
	formatPacks      = 15 // would not find the chunks in packs
	formatSplits     = 16 // would not find the names in split directories
	formatGrowth     = 17 // would ignore added partitions
	formatSignIn     = 18 // would not replay providers and revocations
	formatFragments  = 19 // would not replay the calls that were queued in a split directory
	formatMirrors    = 20 // would let clients change the target of a mirror
)

// journalProtocol is the first protocol version whose builds all replay the chunk journal.
const journalProtocol = 9

// Identity describes a store. It is kept in the metadata path, and each storage path repeats the
// store's ID, so that directories that do not belong together are refused before they are used.
type Identity struct {
	Version    int    `json:"version"`
	Store      string `json:"store"`
	Partitions int    `json:"partitions,omitempty"` // announced data partitions, as last adopted
	Node       string `json:"node,omitempty"`
	Cluster    string `json:"cluster,omitempty"` // written before the cluster is founded
	Disk       string `json:"disk,omitempty"`    // of a storage path
}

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
	if ident.Version > FormatNewest {
		return nil, object.Errorf(object.KindVersion,
			"%s was written by a newer BucketDB (format %d; this program supports %d): upgrade this program",
			dir, ident.Version, FormatNewest)
	}
	return &ident, nil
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

// AdoptPartitions stores the number of announced partitions, for the commands that work on a stopped
// node. Older builds compare it with their flag. Calls must not overlap, nor with AdoptFormat.
func (d *Dir) AdoptPartitions(s *control.State) error {
	count := s.AnnouncedPartitions()
	if int64(count) == d.partitions.Load() {
		return nil
	}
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

// AllowsPacks reports whether the stored format keeps out builds that ignore packs. Calls must not
// overlap with AdoptFormat.
func (d *Dir) AllowsPacks() bool { return d.adopted >= formatPacks }

// AllowsPages is AllowsPacks for paged chunks.
func (d *Dir) AllowsPages() bool { return d.adopted >= formatPages }

func formatFor(s *control.State) int {
	switch {
	case s.Floor.Version >= control.MirrorProtocol:
		return formatMirrors
	case s.Floor.Version >= namespace.FragmentProtocol:
		return formatFragments
	case s.Floor.Version >= control.SignInProtocol:
		return formatSignIn
	case s.Floor.Version >= control.GrowthProtocol:
		return formatGrowth
	case s.Floor.Version >= namespace.ScaleProtocol:
		return formatSplits
	case s.Floor.Version >= types.PackProtocol:
		return formatPacks
	case s.Floor.Version >= namespace.TreeProtocol:
		return formatTrees
	case s.Floor.Version >= namespace.WhiteoutProtocol:
		return formatWhiteouts
	case s.Floor.Version >= namespace.TenantProtocol:
		return formatTenants
	case s.Floor.Version >= namespace.ConditionProtocol:
		return formatConditions
	case s.Floor.Version >= types.PageProtocol:
		return formatPages
	case s.Floor.Version >= namespace.SnapshotProtocol:
		return formatSnapshots
	case s.Floor.Version >= namespace.DelegationProtocol:
		return formatClaims
	case s.Floor.Version >= journalProtocol:
		return formatJournal
	case s.Floor.Version >= namespace.UnifiedProtocol:
		return formatUnified
	case s.Floor.Version >= types.DraftsProtocol:
		return formatDrafts
	case len(s.Webhooks) > 0:
		return formatWebhooks
	case len(s.Encrypted) > 0:
		return formatEncryption
	case len(s.Versioned) > 0:
		return formatVersioning
	}
	return formatFirst
}

// raiseFormat raises the directory format to at least the given version.
func (d *Dir) raiseFormat(to int) error {
	ident, err := ReadIdentity(d.FS, d.MetadataPath)
	if err != nil || ident == nil || ident.Version >= to {
		return err
	}
	ident.Version = to
	return WriteIdentity(d.FS, d.MetadataPath, ident)
}
