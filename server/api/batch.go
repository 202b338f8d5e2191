package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Limits of one Batch.
const (
	MaxBatchCalls = 128
	MaxBatchBytes = 1 << 20 // of its body: the JSON and the contents
	MaxBatchNames = 1024    // that its claims mark
)

// The operations of a BatchCall.
const (
	BatchCreate  = "create"  // Node under Name, with the reserved ID Inode, Attr and Content
	BatchUnlink  = "unlink"  // Name, if it leads to Inode
	BatchRename  = "rename"  // Name, if it leads to Inode, to the unused NewName in Dir
	BatchSetAttr = "setattr" // Attr of Dir itself
	BatchClaim   = "claim"   // Dir for batches, and the files Names and the directories Subdirs for removal
	BatchRmdir   = "rmdir"   // Name, if it leads to the empty directory Inode; needs Delegation.Trees
	BatchFill    = "fill"    // the empty file Inode, which Name must lead to, with Content and Attr; needs Delegation.Trees
)

// HeaderOvertakes lists BatchCall.Overtakes for each call, with commas. Older nodes ignore it, and would
// refuse a field of the body.
const HeaderOvertakes = "Batch-Overtakes"

// Batch is a sequence of calls that a holder of delegations makes in directories of one partition.
type Batch struct {
	Calls   []BatchCall `json:"calls"`
	Reserve bool        `json:"reserve,omitempty"` // asks for inode IDs in that partition
	// Conditional says that the holder sets Seen. Without it, a claim by itself is not granted.
	Conditional bool `json:"conditional,omitempty"`
}

// BatchCall is one call of a Batch.
type BatchCall struct {
	Op      string   `json:"op"`
	Dir     ID       `json:"dir"`
	Name    Name     `json:"name,omitempty"`
	NewName Name     `json:"new_name,omitempty"`
	Names   []Name   `json:"names,omitempty"`
	Subdirs []Name   `json:"subdirs,omitempty"` // needs Delegation.Trees
	Inode   ID       `json:"inode,omitzero"`
	At      int64    `json:"at,string,omitempty"` // Dir's new mtime, if its entries change
	Node    *NewNode `json:"node,omitempty"`
	Attr    SetAttr  `json:"attr,omitzero"`
	Size    int      `json:"size,omitempty"` // of Content
	Content []byte   `json:"-"`
	// Unfilled marks a new file's name until its BatchFill. It needs Delegation.Trees.
	Unfilled bool `json:"unfilled,omitempty"`
	// Overtakes counts the next calls that a program made before it gave this create its content or
	// attributes. A node that applies a prefix ends that before this call rather than among those.
	Overtakes int `json:"-"`
	// Seen, if set, makes an unlink, rename, fill or setattr conditional on that state of its inode. It
	// needs Delegation.Conditional. A create may set Ctime alone, to propose the new inode's ctime.
	Seen SeenState `json:"seen,omitzero"`
	// Part is set if Dir is split, to one of its DelegatedPage.Parts. The call counts as one in that
	// partition, which has its Inode unless it unlinks that.
	Part ID `json:"part,omitzero"`
}

// Partition returns the partition of the call, which is that of all calls of its batch.
func (c *BatchCall) Partition() object.PartitionID {
	return object.InodeID(cmp.Or(c.Part, c.Dir)).Partition()
}

// SeenState identifies a state of an inode. Access times do not count.
type SeenState struct {
	Change uint64 `json:"change"`
	Ctime  int64  `json:"ctime,string"`
}

// BatchApplied is the response to a Batch.
type BatchApplied struct {
	Calls int `json:"calls"` // applied from the first on; at least 1
	// Index, if not 0, is the entry that applied all calls. It has made the claims, and its inode
	// IDs from the second on are reserved if that was asked for.
	Index uint64 `json:"index,omitempty"`
	// Entry is the entry that applied Calls, and so the Change of their inodes.
	Entry uint64 `json:"entry,omitempty"`
	// Attrs are the inodes that the calls changed, as read afterwards. Some may be missing.
	Attrs []*Record `json:"attrs,omitempty"`
	// Claims are those that a first call has made in a split directory, besides that of its Part. Some
	// may be missing.
	Claims []DirectoryClaim `json:"claims,omitempty"`
}

// ApplyBatch applies a prefix of the calls atomically. If the first is refused, that is the error.
//
// A batch may be repeated under its Kept token with only its first calls, as after a proxy's 413. That
// fails with KindUnavailable if an earlier attempt may have applied more: repeat the whole batch then.
func (c *Client) ApplyBatch(ctx context.Context, b Batch) (*BatchApplied, error) {
	k := &call{op: "batch", method: "POST", path: "/fs/delegations/batch", mutation: true}
	body, err := json.Marshal(b)
	if err != nil {
		return nil, k.fail(&object.Error{Kind: object.KindInvalid, Err: err})
	}
	k.query = url.Values{"json": {strconv.Itoa(len(body))}}
	if slices.ContainsFunc(b.Calls, func(call BatchCall) bool { return call.Overtakes != 0 }) {
		counts := make([]string, len(b.Calls))
		for i := range b.Calls {
			counts[i] = strconv.Itoa(b.Calls[i].Overtakes)
		}
		k.set(HeaderOvertakes, strings.Join(counts, ","))
	}
	size := 0
	for _, call := range b.Calls {
		k.target, size = object.InodeID(cmp.Or(call.Part, call.Dir)), size+len(call.Content)
	}
	body = slices.Grow(body, size)
	for _, call := range b.Calls {
		body = append(body, call.Content...)
	}
	k.body, k.size = bytes.NewReader(body), int64(len(body))
	out, kept, calls := new(BatchApplied), c.kept(ctx), int64(len(b.Calls))
	shortened := kept != nil && calls < kept.unheardCalls.Load()
	if err := c.doJSON(ctx, k, out); err != nil {
		if kept != nil && kept.Unheard() && !shortened {
			kept.unheardCalls.Store(calls)
		}
		return nil, err
	}
	if out.Calls < 1 || out.Calls > len(b.Calls) || slices.Contains(out.Attrs, nil) {
		return nil, k.fail(errNoRecord())
	}
	// A node counts only the calls that it is sent, but gives an Index only to an entry with just those.
	if shortened && out.Calls == len(b.Calls) && out.Entry != 0 && out.Index == 0 {
		return nil, k.fail(object.Errorf(object.KindUnavailable,
			"an earlier attempt may have applied more calls, so the whole batch must pass: raise the proxy's limit on request bodies"))
	}
	return out, nil
}
