package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These calls serve a mount with --writeback. fs/internal/queue/DESIGN.md has the protocol, whose rules
// a caller must keep.

// Limits of one Log, and of one ClaimRequest.
const (
	MaxLogSteps     = 1024
	MaxLogBytes     = 16 << 20 // of its body: the JSON and the contents
	MaxStepBytes    = 8 << 20  // that one step writes or copies
	MaxClaimedDirs  = 256
	MaxClaimedFiles = 4096
)

// The operations of a Step.
const (
	// StepCreate makes Node under Name in Dir, with the reserved ID Inode, and then sets Attr. A regular
	// file gets Content.
	StepCreate = "create"
	// StepWrite writes Content to the Ranges of the file Inode, and sets Attr. With one range it may
	// Append, which ignores the offset, or Truncate the file at the range's end.
	StepWrite = "write"
	// StepCopy fills the one range of the file Inode from SourceOffset of the file Source, and sets Attr.
	StepCopy = "copy"
	// StepSetAttr sets Attr of Inode, which may include the size.
	StepSetAttr = "setattr"
	// StepSetXattr gives the extended attribute Name of Inode the Value, and StepRemoveXattr removes it.
	StepSetXattr    = "setxattr"
	StepRemoveXattr = "removexattr"
	// StepRevise does what Client.Snap does, for the file Inode under Name in Dir.
	StepRevise = "revise"
	// StepLink gives the file Inode the unused Name in Dir.
	StepLink = "link"
	// StepRename moves the file Inode from Name in Dir to NewName in NewDir, which must lead to the file
	// Over, or be unused if that is 0.
	StepRename = "rename"
	// StepUnlink removes Name in Dir, which must lead to the file Inode.
	StepUnlink = "unlink"
	// StepRmdir removes Name in Dir, which must lead to the empty directory Inode.
	StepRmdir = "rmdir"
	// StepReserve reserves inode IDs in the partition of Part or, without that, of Dir.
	StepReserve = "reserve"
)

// Step is one change that a holder has queued. It is plain data.
type Step struct {
	Op string `json:"op"`
	// Seq is the sequence number of its idempotency token, in the session of the request.
	Seq uint64 `json:"seq"`
	// At is when the call was made. It becomes the ctime of what the step changes, unless it is far from the
	// node's clock, and the mtime of a directory whose names change.
	At int64 `json:"at,string,omitempty"`
	// Ctime, if set in a create, takes the place of At for the new inode: later calls were merged into it.
	Ctime int64 `json:"ctime,string,omitempty"`

	// Dir is set in every step. If that changes no name, Dir is Inode itself or a directory that has it.
	Dir     ID   `json:"dir"`
	Name    Name `json:"name,omitempty"`
	NewDir  ID   `json:"new_dir,omitzero"`
	NewName Name `json:"new_name,omitempty"`
	// Part is set in a create or a reservation if Dir is split, to the one of its DelegatedPage.Parts in
	// whose partition the inode IDs are.
	Part ID `json:"part,omitzero"`

	// Each inode comes with the last committed Change that the holder knew. For one that a step has
	// created, that is at least the index in its ID.
	Inode      ID     `json:"inode,omitzero"`
	Seen       uint64 `json:"seen,omitempty"`
	Over       ID     `json:"over,omitzero"`
	OverSeen   uint64 `json:"over_seen,omitempty"`
	Source     ID     `json:"source,omitzero"`
	SourceSeen uint64 `json:"source_seen,omitempty"`

	Node         *NewNode `json:"node,omitempty"`
	Attr         SetAttr  `json:"attr,omitzero"` // never the content type or metadata
	Value        []byte   `json:"value,omitempty"`
	Ranges       []Range  `json:"ranges,omitempty"` // sorted and disjoint; up to MaxRanges
	Append       bool     `json:"append,omitempty"`
	Truncate     bool     `json:"truncate,omitempty"`
	SourceOffset int64    `json:"source_offset,omitempty"`
	// Tail is the offset of a queued append on which the step builds. No other client may have changed the file
	// from there on. It needs Claimed.Tails.
	Tail    *int64 `json:"tail,omitempty"`
	Size    int    `json:"size,omitempty"` // of Content
	Content []byte `json:"-"`
}

// Log is a sequence of steps, in any partitions.
type Log struct {
	Steps []Step `json:"steps"`
	// Padding counts bytes after the contents, which the node ignores. A log with padding may have no
	// steps. It finds out whether every proxy passes a body of that size.
	Padding int `json:"padding,omitempty"`
}

// LogApplied is the response to a Log.
type LogApplied struct {
	// Steps counts those that are applied, from the first on. It exceeds those of the request if an earlier
	// attempt has applied more.
	Steps int `json:"steps"`
	// Runs are the entries that have committed them, in order.
	Runs []LogRun `json:"runs,omitempty"`
	// Attrs are the inodes that the steps have changed, as read afterwards. Some may be missing.
	Attrs []*Record `json:"attrs,omitempty"`
}

// LogRun is the entry that has committed some steps. It has claimed the directories that they create.
// A StepReserve is a run by itself, and has reserved the entry's inode IDs from the second on. Index is 0
// if the steps have changed nothing.
type LogRun struct {
	Steps     int                `json:"steps"`
	Partition object.PartitionID `json:"partition"`
	Index     uint64             `json:"index"`
}

// ClaimRequest asks for claims.
type ClaimRequest struct {
	Dirs []WantedClaim `json:"dirs"`
}

// WantedClaim is a delegated directory, and files that delegations of the holder cover.
type WantedClaim struct {
	Dir ID `json:"dir"`
	// Parts are those of DelegatedPage, if it is split.
	Parts []ID `json:"parts,omitempty"`
	Files []ID `json:"files,omitempty"`
}

// Claimed is the response to a ClaimRequest. It has an item for each directory, in order.
type Claimed struct {
	Dirs []GrantedClaim `json:"dirs"`
	// LowSpace says that the disks are low, so that nothing may be queued.
	LowSpace bool `json:"low_space,omitempty"`
	// Tails says that every node takes a Step.Tail, since the cluster's upgrade is finished.
	Tails bool `json:"tails,omitempty"`
}

// GrantedClaim is the outcome of a WantedClaim.
type GrantedClaim struct {
	// Held says that the directory is claimed, with all its parts and all Files but the Refused ones.
	Held    bool `json:"held,omitempty"`
	Refused []ID `json:"refused,omitempty"`
	// Keeps is as in Record, for the directory's files.
	Keeps bool `json:"keeps,omitempty"`
	// Claims are for Unclaim, also if it is not Held: those on the directory or its parts, and on each file
	// that is in another partition, or was claimed with another directory.
	Claims []DirectoryClaim `json:"claims,omitempty"`
}

// Claim asks for claims for the holder in ctx; see WithHolder. It is safe to repeat.
func (c *Client) Claim(ctx context.Context, r ClaimRequest) (*Claimed, error) {
	k := &call{op: "claim", method: "POST", path: "/fs/delegations/claim"}
	if len(r.Dirs) > 0 {
		k.target = object.InodeID(r.Dirs[0].Dir)
	}
	k, err := k.withJSON(r)
	if err != nil {
		return nil, err
	}
	out := new(Claimed)
	if err := c.doJSON(ctx, k, out); err != nil {
		return nil, err
	}
	if out.Tails {
		c.upgraded.Store(true)
	}
	if len(out.Dirs) != len(r.Dirs) {
		return nil, k.fail(errNoRecord())
	}
	return out, nil
}

// Seq returns the token's sequence number, for Step.Seq.
func (k *Kept) Seq() uint64 { return k.seq }

// SameSession reports whether two tokens can be in one Log.
func (k *Kept) SameSession(other *Kept) bool { return k.s.uid == other.s.uid }

// MarkSent makes the next request with the token a retry. Call it for the further steps of a Log.
func (k *Kept) MarkSent() { k.sent.Store(true) }

// ApplyLog applies a prefix of the steps in order, for the holder in ctx. ctx must also have the Kept
// token of the first step. An error concerns that step, and a refusal of it is final. The other steps
// must keep their tokens for as long as their outcome is unknown.
func (c *Client) ApplyLog(ctx context.Context, l Log) (*LogApplied, error) {
	k := &call{op: "log", method: "POST", path: "/fs/delegations/log", mutation: true}
	body, err := json.Marshal(l)
	if err != nil {
		return nil, k.fail(&object.Error{Kind: object.KindInvalid, Err: err})
	}
	k.query = url.Values{"json": {strconv.Itoa(len(body))}}
	parts := [][]byte{body}
	for i := range l.Steps {
		k.target, parts = object.InodeID(cmp.Or(l.Steps[i].Part, l.Steps[i].Dir)), append(parts, l.Steps[i].Content)
	}
	whole := newJoinedBody(append(parts, make([]byte, l.Padding)))
	k.body, k.size = whole, whole.Size()
	out := new(LogApplied)
	if err := c.doJSON(ctx, k, out); err != nil {
		return nil, err
	}
	steps := 0
	for _, run := range out.Runs {
		steps += run.Steps
	}
	if out.Steps < min(1, len(l.Steps)) || steps != out.Steps || slices.Contains(out.Attrs, nil) {
		return nil, k.fail(errNoRecord())
	}
	return out, nil
}
