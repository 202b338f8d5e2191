package paths

import (
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A dangling name refers to a deleted inode. Only damage, such as a partition restored alone, can
// cause one: operations drop the name first, and inode IDs are never reused. One read cannot tell
// it from a name that is being replaced, but two can: the name still refers to the inode after the
// inode was found missing.

// danglingDetector remembers the missing inode across the attempts of an operation.
type danglingDetector struct{ ino object.InodeID }

// again records that ino is missing. It returns txn.ErrAgain the first time, and KindCorrupt if
// the same inode was missing before.
func (g *danglingDetector) again(ino object.InodeID, why error) error {
	if g.ino == ino {
		return ErrDangling(ino)
	}
	g.ino = ino
	return txn.Again(why)
}

// ErrDangling returns the KindCorrupt error for a name that refers to the deleted inode ino.
func ErrDangling(ino object.InodeID) error {
	return object.Errorf(object.KindCorrupt,
		"the name refers to missing inode %s: delete the name or overwrite it unconditionally, "+
			"and run \"bucketdb cluster check\" to look for more damage", ino)
}
