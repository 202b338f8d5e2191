package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These calls serve the mount's cache. replication/internal/mounts/delegations/DESIGN.md has the protocol,
// whose rules a caller must keep.

// HeaderHolder names the holder of delegations that sends a request: 32 random hexadecimal digits.
const HeaderHolder = "Bucketdb-Holder"

// HeaderTakesParts says that a holder can use DelegatedPage.Parts.
const HeaderTakesParts = "Takes-Parts"

// HeaderTakesLinks says that a holder can use DelegatedPage.Branches, and covered files with several links.
const HeaderTakesLinks = "Takes-Links"

// Limits of one request.
const (
	MaxDelegationList = 4096 // directories returned or unclaimed
	MaxSmallFiles     = 64   // files of SmallFiles
	MaxDelegatedDirs  = 64   // directories of DelegateEach
)

// DelegatedPage is a page of a directory, and its delegation if one was granted.
type DelegatedPage struct {
	Dir     *Record          `json:"dir"`
	Entries []DelegatedEntry `json:"entries"`
	Cursor  Name             `json:"cursor,omitempty"`
	Grant   *Delegation      `json:"grant,omitempty"`
	// Parts take the place of Grant if the directory is split. It is delegated while all of them are.
	Parts []DelegatedPart `json:"parts,omitempty"`
	// Branches cover the page's files in partitions that have no part of the directory, one for each. A
	// branch is recalled and returned by the directory's ID.
	Branches []*Delegation `json:"branches,omitempty"`
	// Also has the pages of further directories; see DelegateEach.
	Also []*DelegatedPage `json:"also,omitempty"`
}

// DelegatedPart is a split directory itself, which comes first, or one of its fragments. A fragment has
// the names whose XXH64 modulo Ways is Index.
type DelegatedPart struct {
	ID    ID          `json:"inode"`
	Ways  uint64      `json:"ways,omitempty"`
	Index uint64      `json:"index,omitempty"`
	Grant *Delegation `json:"grant,omitempty"`
}

// DelegatedEntry is one name of a DelegatedPage. Attr lacks user metadata and, unless Covered,
// extended attributes.
type DelegatedEntry struct {
	Name    Name    `json:"name"`
	Attr    *Record `json:"attr"`
	Covered bool    `json:"covered,omitempty"` // the delegation covers Attr
	Plain   bool    `json:"plain,omitempty"`   // it has no extended attributes
}

// Delegation describes a directory's delegation, and names the node that granted it.
type Delegation struct {
	Node  string          `json:"node"`
	Epoch uint64          `json:"epoch"`
	Lease DelegationLease `json:"lease"`
	Claim uint64          `json:"claim,omitempty"` // the index of the holder's claim on the directory
	// Log says that the cluster has reached the protocol of 0.5.0. Mounts of that release also require the others.
	Conditional bool `json:"conditional,omitempty"`
	Trees       bool `json:"trees,omitempty"`
	Log         bool `json:"log,omitempty"`
	// ClaimPauseMillis is for how long the holder should not claim the directory, which other clients keep reading.
	ClaimPauseMillis int64 `json:"claim_pause_ms,omitempty"`
}

// DelegationLease allows the use of the delegations granted in one term of a partition.
type DelegationLease struct {
	Partition object.PartitionID `json:"partition"`
	Term      uint64             `json:"term"`
	Millis    int64              `json:"ms"` // from the arrival of the request
}

// DelegationRenewal polls the node that granted delegations.
type DelegationRenewal struct {
	Node       string `json:"node"`
	Epoch      uint64 `json:"epoch"`
	Seq        uint64 `json:"seq"`
	Acked      uint64 `json:"acked,omitempty"`
	Returned   []ID   `json:"returned,omitempty"`
	WaitMillis int64  `json:"wait_ms,omitempty"`
	Idle       bool   `json:"idle,omitempty"` // gives up the leases
	End        bool   `json:"end,omitempty"`  // gives up the delegations too
}

// DelegationsRenewed is the response to a DelegationRenewal.
type DelegationsRenewed struct {
	Ended   bool              `json:"ended,omitempty"` // no delegation of the epoch is left
	Recalls []ID              `json:"recalls,omitempty"`
	Last    uint64            `json:"last,omitempty"` // acknowledges Recalls
	Leases  []DelegationLease `json:"leases,omitempty"`
}

// DelegatedCreate describes a holder's create of a regular file or a directory.
type DelegatedCreate struct {
	Node NewNode `json:"node"`
	// Attr is set on a file after it has inherited from its directory.
	Attr SetAttr `json:"attr,omitzero"`
	// Inode is a file's ID, if it was chosen from those reserved for the holder.
	Inode ID `json:"inode,omitzero"`
	// Part, in a split directory, is the one that has the file's name. Inode and Reserve then refer to
	// its partition.
	Part ID `json:"part,omitzero"`
	// Reserve asks for inode IDs in the partition of a new file.
	Reserve bool `json:"reserve,omitempty"`
	// Only mounts before 0.5.0 set these. With Claim, a node grants nothing.
	Claim       bool `json:"claim,omitempty"`
	Conditional bool `json:"conditional,omitempty"`
	// Seq, if not 0, asks for the delegation of a new directory.
	Seq uint64 `json:"seq,omitempty"`
}

// DelegatedCreated is the response to a DelegatedCreate.
type DelegatedCreated struct {
	Attr   *Record `json:"attr"`
	Parent *Record `json:"parent,omitempty"` // without extended attributes
	// Reserved says that the entry at the file's Change has reserved its inode IDs from the second on.
	Reserved bool           `json:"claimed,omitempty"`
	Page     *DelegatedPage `json:"page,omitempty"` // of a new directory
}

// DirectoryClaim is the claim that the entry at Index made on a directory, or on a file by itself.
type DirectoryClaim struct {
	Dir   ID     `json:"dir"`
	Index uint64 `json:"index"`
}

// UnclaimRequest ends directory claims.
type UnclaimRequest struct {
	Claims []DirectoryClaim `json:"claims"`
}

// SmallFile is the whole content of one version of a file.
type SmallFile struct {
	Inode   ID     `json:"inode"`
	Version uint64 `json:"version"`
	Size    int    `json:"size"`
	Content []byte `json:"-"`
}

type holderKey struct{}

// Holder is a holder of delegations, for one call.
type Holder struct {
	ID string // the value of HeaderHolder
	// Retried is set if a mutation was sent more than once. If that failed, an earlier attempt may
	// still be applied.
	Retried atomic.Bool
}

// setHolder names the holder of ctx, if any, in the header of a request that is about to be sent.
func setHolder(ctx context.Context, h http.Header) {
	if holder, ok := ctx.Value(holderKey{}).(*Holder); ok {
		h.Set(HeaderHolder, holder.ID)
		if h.Get(HeaderRetry) != "" {
			holder.Retried.Store(true)
		}
	}
}

// WithHolder makes the calls with ctx those of a holder of delegations. Its changes then do not
// recall its own delegations.
func WithHolder(ctx context.Context, holder *Holder) context.Context {
	return context.WithValue(ctx, holderKey{}, holder)
}

type takesLinksKey struct{}

// WithLinks makes Delegate with ctx send HeaderTakesLinks.
func WithLinks(ctx context.Context) context.Context {
	return context.WithValue(ctx, takesLinksKey{}, true)
}

// Delegate lists a page of a directory as ReadDir does, and asks for its delegation. seq numbers
// the holder's requests and renewals.
func (c *Client) Delegate(ctx context.Context, dir object.InodeID, seq uint64, cursor string, limit int) (*DelegatedPage, error) {
	q := url.Values{"seq": {strconv.FormatUint(seq, 10)}, "limit": {strconv.Itoa(limit)}}
	if cursor != "" {
		q.Set("cursor", cursor)
	}
	return c.delegate(ctx, dir, q)
}

// DelegateEach is Delegate for the first pages of up to MaxDelegatedDirs directories. An error concerns
// the first. The node omits any other that it cannot read, or that would
// make the response slow or large. It ends no claim of another client, so a page without a grant may lack its
// entries.
func (c *Client) DelegateEach(ctx context.Context, dirs []object.InodeID, seq uint64, limit int) ([]*DelegatedPage, error) {
	if len(dirs) == 0 {
		return nil, nil
	}
	q := url.Values{"seq": {strconv.FormatUint(seq, 10)}, "limit": {strconv.Itoa(limit)}, "ahead": {"true"}}
	if len(dirs) > 1 {
		q.Set("also", joinIDs(dirs[1:]))
	}
	first, err := c.delegate(ctx, dirs[0], q)
	if err != nil {
		return nil, err
	}
	return append([]*DelegatedPage{first}, first.Also...), nil
}

func joinIDs(inos []object.InodeID) string {
	ids := make([]string, len(inos))
	for i, ino := range inos {
		ids[i] = ino.String()
	}
	return strings.Join(ids, ",")
}

func (c *Client) delegate(ctx context.Context, dir object.InodeID, q url.Values) (*DelegatedPage, error) {
	k := &call{op: "readdir", method: "GET", path: "/fs/dirs/" + dir.String() + "/delegation", query: q, target: dir}
	k.set(HeaderSession, c.session.Load().id)
	if k.set(HeaderTakesParts, "true"); ctx.Value(takesLinksKey{}) != nil {
		k.set(HeaderTakesLinks, "true")
	}
	page := new(DelegatedPage)
	if err := c.doRecords(ctx, k, page); err != nil {
		return nil, err
	}
	return page, page.check()
}

func (p *DelegatedPage) check() error {
	whole := p.Dir != nil && !slices.Contains(p.Branches, nil)
	for _, e := range p.Entries {
		whole = whole && e.Attr != nil
	}
	for _, other := range p.Also {
		whole = whole && other != nil && other.check() == nil
	}
	if !whole {
		return errNoRecord()
	}
	return nil
}

func errNoRecord() error {
	return object.Errorf(object.KindInternal, "the server's response lacks a record; is a proxy changing it?")
}

// RenewDelegations sends a renewal. near is an inode whose partition r.Node leads.
func (c *Client) RenewDelegations(ctx context.Context, near object.InodeID, r DelegationRenewal) (*DelegationsRenewed, error) {
	k, err := (&call{op: "renew delegations", method: "POST", path: "/fs/delegations/renew", target: near}).withJSON(r)
	if err != nil {
		return nil, err
	}
	out := new(DelegationsRenewed)
	return out, c.doJSON(ctx, k, out)
}

// CreateDelegated creates a directory, or a regular file with its content. It fails with KindExists
// if the name is taken.
func (c *Client) CreateDelegated(ctx context.Context, dir object.InodeID, name string, in DelegatedCreate, content []byte) (*DelegatedCreated, error) {
	k := entryCall("create", "PUT", dir, name, nil)
	k.path = "/fs/dirs/" + dir.String() + "/delegation"
	k.target = cmp.Or(object.InodeID(in.Part), dir)
	raw, err := json.Marshal(in)
	if err != nil {
		return nil, k.fail(&object.Error{Kind: object.KindInvalid, Err: err})
	}
	k.set(HeaderNode, string(raw))
	k.body, k.size = bytes.NewReader(content), int64(len(content))
	out := new(DelegatedCreated)
	switch err := c.doRecords(ctx, k, out); {
	case err != nil:
		return nil, err
	case out.Attr == nil:
		return nil, k.fail(errNoRecord())
	case out.Page != nil:
		return out, out.Page.check()
	}
	return out, nil
}

// Unclaim ends directory claims of the holder in ctx; see WithHolder. It is idempotent.
func (c *Client) Unclaim(ctx context.Context, claims []DirectoryClaim) error {
	k, err := (&call{op: "unclaim", method: "POST", path: "/fs/delegations/unclaim"}).withJSON(UnclaimRequest{claims})
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// SmallFiles reads up to MaxSmallFiles whole files in one request. It omits those that cannot be
// read, are larger than most bytes, or would make the response larger than a few megabytes.
func (c *Client) SmallFiles(ctx context.Context, inos []object.InodeID, most int) (files []SmallFile, err error) {
	if len(inos) == 0 {
		return nil, nil
	}
	k := &call{op: "read", method: "GET", path: "/fs/contents", target: inos[0],
		query: url.Values{"inodes": {joinIDs(inos)}, "most": {strconv.Itoa(most)}}}
	k.consume = func(resp *http.Response) error {
		raw, err := readAnswer(resp)
		if err == nil {
			files, err = splitSmallFiles(resp.Header.Get(HeaderRecord), raw)
		}
		return err
	}
	_, err = c.do(ctx, k)
	return files, err
}

// splitSmallFiles parses a JSON list of the given length, followed by the files' contents.
func splitSmallFiles(length string, raw []byte) (files []SmallFile, err error) {
	malformed := func() error {
		return object.Errorf(object.KindInternal, "the lengths in the server's response do not add up; is a proxy changing it?")
	}
	n, err := strconv.Atoi(length)
	if err != nil || n < 0 || n > len(raw) {
		return nil, malformed()
	}
	if err := decodeAnswer(raw[:n], &files); err != nil {
		return nil, err
	}
	rest := raw[n:]
	for i := range files {
		size := files[i].Size
		if size < 0 || size > len(rest) {
			return nil, malformed()
		}
		files[i].Content, rest = rest[:size:size], rest[size:]
	}
	if len(rest) > 0 {
		return nil, malformed()
	}
	return files, nil
}
