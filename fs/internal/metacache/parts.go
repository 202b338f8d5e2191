package metacache

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/namehash"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A split directory is one record under several delegations, and is valid while all of them are. See
// "Split directories" in replication/internal/mounts/delegations/DESIGN.md.

// part is the delegation of a directory's own inode, or of a fragment. A branch is one too: it has the
// directory's ID, and covers its files in another partition.
type part struct {
	id          object.InodeID
	partition   object.PartitionID
	ways, index uint64 // as in api.DelegatedPart
	channel     *channel
	term        uint64
}

// partBytes is about the size of a part, with its place in a channel.
const partBytes = 96

func (d *record) isSplit() bool { return len(d.parts) > 1 }

// partsOf returns the delegations that a page has or lacks. It is empty if none was to be had.
func partsOf(page *api.DelegatedPage) []api.DelegatedPart {
	if page.Grant == nil {
		return page.Parts
	}
	return []api.DelegatedPart{{ID: page.Dir.ID, Grant: page.Grant}}
}

// PartFor returns the part that has a name.
func (d *Dir) PartFor(name string) object.InodeID {
	for _, p := range d.parts[1:] {
		if p.ways != 0 && namehash.Of(name)%p.ways == p.index {
			return p.id
		}
	}
	return d.parts[0].id
}

// partIn returns a part in the partition of a covered file, or else the directory's own.
func (d *record) partIn(id object.PartitionID) part {
	return d.parts[max(0, slices.IndexFunc(d.parts, func(p part) bool { return p.partition == id }))]
}

// PartIn returns the ID of that part.
func (d *Dir) PartIn(id object.PartitionID) object.InodeID { return d.partIn(id).id }

// returnParts has the nodes told that some delegations of a directory are not used.
func (c *Cache) returnParts(dir object.InodeID, parts []part) {
	if _, busy := c.acquiring[dir]; busy {
		return
	}
	for _, p := range parts {
		p.channel.returned[p.id] = dir
	}
}

// branchesOf returns the branches that a page brings. Their nodes have begun a lease, so their recalls need
// an answer even if the page is of no use.
func (c *Cache) branchesOf(page *api.DelegatedPage) (branches []part) {
	for _, g := range page.Branches {
		ch := c.channelOf(g, object.NewInodeID(g.Lease.Partition, 1, 0))
		c.activate(ch, c.Now())
		branches = append(branches, part{id: object.InodeID(page.Dir.ID), partition: g.Lease.Partition, channel: ch, term: g.Lease.Term})
	}
	return branches
}

// contradicts reports whether d has another branch in the partition of one.
func (d *record) contradicts(branch part) bool {
	return slices.ContainsFunc(d.branches, func(p part) bool { return p.partition == branch.partition && p != branch })
}

// addBranch makes a directory depend on a branch, if it does not yet.
func (c *Cache) addBranch(d *record, branch part) {
	if !slices.Contains(d.branches, branch) {
		d.branches, branch.channel.dirs[d.id] = append(d.branches, branch), d
		delete(branch.channel.returned, d.id)
		c.charge(d, partBytes)
	}
}
