package delegations

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// opaqueWait bounds how long a grant waits for entries that passed the gate undecoded.
	opaqueWait = 250 * time.Millisecond
	// maxPageBytes is about the most that a page holds. It must fit one call between nodes.
	maxPageBytes = 2 << 20
	// maxXattrBytes bounds the extended attributes of a covered file.
	maxXattrBytes = 1 << 10
)

// Request asks for a page of a directory, and for its delegation.
type Request struct {
	Holder namespace.HolderID `cbor:"1,keyasint"`
	Client Client             `cbor:"2,keyasint"`
	Seq    uint64             `cbor:"3,keyasint"` // numbers the holder's requests and renewals
	Dir    object.InodeID     `cbor:"4,keyasint"`
	Cursor []byte             `cbor:"5,keyasint,omitempty"`
	Limit  int                `cbor:"6,keyasint"`
	Scope  *Scope             `cbor:"7,keyasint,omitempty"` // set by DelegateWithin
	// TakesParts says that the holder can use the parts of a split directory. Part is set in a node's
	// request for one.
	TakesParts bool         `cbor:"8,keyasint,omitempty"`
	Part       *PartRequest `cbor:"9,keyasint,omitempty"`
	// TakesLinks says that the holder can use branches, and covered files with several links. Branch is set
	// in a node's request for one.
	TakesLinks bool           `cbor:"230,keyasint,omitempty"`
	Branch     *BranchRequest `cbor:"231,keyasint,omitempty"`
	// Ahead says that no program has asked for the page, so that it is not worth the end of a claim.
	Ahead bool `cbor:"232,keyasint,omitempty"`
}

// Page is a page of a directory as a mount sees it.
type Page struct {
	Dir     *object.Inode `cbor:"1,keyasint"`
	Entries []Entry       `cbor:"2,keyasint,omitempty"`
	Cursor  []byte        `cbor:"3,keyasint,omitempty"`
	Grant   *Grant        `cbor:"4,keyasint,omitempty"` // nil if the directory is not delegated
	Parts   []Part        `cbor:"5,keyasint,omitempty"` // in place of Grant, if it is split
	// Branches cover the files in other partitions.
	Branches []*Grant `cbor:"230,keyasint,omitempty"`
}

// Entry is one name of a Page. Attr lacks user metadata and, unless Covered, extended attributes.
type Entry struct {
	Name    string        `cbor:"1,keyasint"`
	Attr    *object.Inode `cbor:"2,keyasint"`
	Covered bool          `cbor:"3,keyasint,omitempty"` // the delegation covers Attr
	Plain   bool          `cbor:"4,keyasint,omitempty"` // it has no extended attributes
	Keeps   bool          `cbor:"5,keyasint,omitempty"` // as Inode.Keeps, by the leader's settings
}

// Grant describes a delegation.
type Grant struct {
	Node  string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"`
	Lease Lease  `cbor:"3,keyasint"` // For is 0 while the holder has recalls to acknowledge
	// Claim is the index of the holder's claim on the directory, or 0.
	Claim uint64 `cbor:"4,keyasint,omitempty"`
	// These are always true. Nodes of 0.5.0 pass them on to mounts, which queue nothing without them.
	Conditional bool `cbor:"5,keyasint,omitempty"`
	Trees       bool `cbor:"6,keyasint,omitempty"`
	Log         bool `cbor:"230,keyasint,omitempty"`
	// ClaimPause is for how long the holder should not claim the directory, which other clients keep reading.
	ClaimPause time.Duration `cbor:"231,keyasint,omitempty"`
}

// window records what may have changed in a partition while a grant reads it.
type window struct {
	term    uint64
	touched map[object.InodeID]bool
	spoiled bool // anything may have changed
	claimed bool // the directory was read with a claim
}

func (w *window) note(c *change) {
	w.spoiled = w.spoiled || c.partial
	for _, ino := range c.footprint {
		w.touched[ino] = true
	}
}

// grantHere reads a page, and delegates the directory if this node leads it and nothing changed. A request
// that is Ahead gets a page without entries if it meets another client's claim.
func (svc *Service) grantHere(ctx context.Context, req *Request) (*Page, error) {
	if !req.Ahead {
		return svc.recallAndGrant(ctx, req)
	}
	page, err := svc.recallAndGrant(txn.AvoidClaims(ctx), req)
	if errors.Is(err, txn.ErrClaimed) {
		page = &Page{}
		page.Dir, err = svc.Coord.GetAttr(ctx, req.Dir)
	}
	return page, err
}

func (svc *Service) recallAndGrant(ctx context.Context, req *Request) (page *Page, err error) {
	arrived := time.Now()
	if req.Branch == nil {
		if err := svc.Paths.RecallClaim(ctx, req.Dir); err != nil {
			return nil, err
		}
	}
	// The end of a claim spoils a window, so each attempt has its own.
	err = svc.Coord.ReadUnclaimed(ctx, func(claims *txn.Claims) (err error) {
		page, err = svc.readAndGrant(ctx, req, claims, arrived)
		return err
	})
	if err != nil {
		return nil, err
	}
	if req.Branch == nil && req.Part == nil {
		svc.addBranches(ctx, req, page)
	}
	return page, nil
}

// readAndGrant is one attempt of grantHere. It grants nothing if it meets another client's whole claim.
func (svc *Service) readAndGrant(ctx context.Context, req *Request, claims *txn.Claims, arrived time.Time) (*Page, error) {
	id, state := req.partition(), svc.Cluster.State()
	var w *window
	if id != object.Control {
		w = svc.table.openWindow(ctx, id, req.Dir)
	}
	if w != nil {
		defer svc.table.closeWindow(id, w)
	}
	if req.Branch != nil {
		return svc.grantBranch(ctx, req, w, claims, arrived)
	}
	if req.Part != nil {
		return svc.grantPart(ctx, req, w, claims, arrived)
	}
	page := &Page{}
	var claim namespace.Claim
	err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
		if page.Dir, err = v.Inode(req.Dir); err == nil {
			claim, err = v.Claim(req.Dir)
		}
		return cmp.Or(err, svc.Coord.NoteClaims(ctx, claims, v))
	})
	if err != nil {
		return nil, err
	}
	if page.Dir.Split != nil {
		return svc.grantSplit(ctx, req, claims, page.Dir)
	}
	plain, err := svc.readEntries(ctx, req, claims, page)
	if err != nil {
		return nil, err
	}
	if w != nil && plain && !claims.Any() {
		w.claimed = claim.Index != 0
		page.Grant = svc.grant(req, w, page, state, arrived)
	}
	if page.Grant != nil && claim.Holder == req.Holder {
		page.Grant.Claim = claim.Index
	}
	for i := range page.Entries {
		e := &page.Entries[i]
		if e.Covered = e.Covered && page.Grant != nil; !e.Covered {
			e.Attr.Xattrs = nil
		}
	}
	return page, nil
}

// grant delegates what was read in w, or returns nil.
func (svc *Service) grant(req *Request, w *window, page *Page, state *control.State, arrived time.Time) *Grant {
	if state.IsReadOnly(page.Dir.Home()) || !svc.restart.record() {
		return nil
	}
	g := svc.table.grant(req, w, page, state, arrived)
	if now := svc.Cluster.State(); g == nil || now != state && member.SettingsDigest(now) != member.SettingsDigest(state) {
		return nil // HasOutdatedHolders may have missed the lease
	}
	g.Node, g.Conditional, g.Trees, g.Log = svc.Cluster.NodeID, true, true, true
	return g
}

// readEntries reads those of a page, and marks the ones that a delegation could cover. plain is false
// if the page has a dangling name or an alias, which a holder could not resolve as a node does.
func (svc *Service) readEntries(ctx context.Context, req *Request, claims *txn.Claims, page *Page) (plain bool, _ error) {
	for limit := req.Limit; ; limit = max(1, len(page.Entries)/4) {
		entries, next, err := svc.Paths.NotingClaims(claims).AliasedEntries(ctx, req.Dir, string(req.Cursor), limit, true)
		if err != nil {
			return false, err
		}
		page.Entries, page.Cursor, plain = make([]Entry, 0, len(entries)), []byte(next), true
		size := 0
		for _, e := range entries {
			_, _, alias := escape.AliasStem(e.Name)
			if plain = plain && !alias && e.Attr != nil; e.Attr != nil {
				page.Entries = append(page.Entries, svc.entryOf(req, page.Dir, e))
				size += 400 + len(e.Name) + len(e.Attr.Target) + len(e.Attr.ContentType) + object.AttributeBytes(e.Attr.Xattrs, nil)
			}
		}
		if size <= maxPageBytes || len(page.Entries) <= 1 {
			return plain, nil
		}
	}
}

// PlainPage returns a page that delegates nothing.
func (svc *Service) PlainPage(dir *object.Inode, entries []object.DirEntry, next string) *Page {
	page := &Page{Dir: dir, Cursor: []byte(next)}
	for _, e := range entries {
		out := svc.entryOf(&Request{Dir: dir.ID}, dir, e)
		out.Covered, out.Attr.Xattrs = false, nil
		page.Entries = append(page.Entries, out)
	}
	return page
}

func (svc *Service) entryOf(req *Request, dir *object.Inode, e object.DirEntry) Entry {
	n := e.Attr
	out := Entry{Name: e.Name, Attr: n, Plain: len(n.Xattrs) == 0, Keeps: svc.Cluster.IsVersioned(n) || svc.Cluster.HasWebhookFor(n)}
	coverable := n.Nlink == 1 && req.Branch == nil || req.TakesLinks && isOnlyIn(n, dir.Home())
	out.Covered = coverable && !n.IsDir() && n.ID.Partition() == req.partition() && object.AttributeBytes(n.Xattrs, nil) <= maxXattrBytes
	if n.Meta = nil; !out.Covered {
		n.Xattrs = nil
	}
	return out
}

// openWindow begins a grant of a directory or its branch, or returns nil if none is possible now.
func (t *table) openWindow(ctx context.Context, id object.PartitionID, dir object.InodeID) *window {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partition(id)
	term, left := t.lend(id)
	if left <= 0 || !t.contention.mayDelegate(dir, time.Now()) {
		return nil
	}
	w := &window{term: term, touched: map[object.InodeID]bool{}}
	p.windows = append(p.windows, w) // from now on, the gate decodes entries
	for deadline := time.Now().Add(opaqueWait); p.opaque > 0; {
		if left := time.Until(deadline); left <= 0 || t.sleep(ctx, left) != nil {
			break
		}
	}
	w.spoiled = p.opaque > 0
	clear(w.touched)
	for ino := range p.inFlight {
		w.touched[ino] = true
	}
	return w
}

func (t *table) closeWindow(id object.PartitionID, w *window) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partition(id)
	p.windows = slices.DeleteFunc(p.windows, func(other *window) bool { return other == w })
}

// grant delegates a directory that was read in w, or returns nil. It clears Covered in the entries
// that may have changed.
func (t *table) grant(req *Request, w *window, page *Page, state *control.State, arrived time.Time) *Grant {
	entries := page.Entries
	t.mu.Lock()
	defer t.mu.Unlock()
	now, id := time.Now(), req.partition()
	term, left := t.lend(id)
	if w.spoiled || w.touched[req.Dir] || term != w.term || left <= 0 || w.claimed && t.partition(id).isQuiesced(page.Dir) {
		return nil
	}
	claimPause := t.contention.claimPause(req.Dir, now)
	if claimPause > 0 && !req.TakesLinks { // such a holder would claim it anyway
		return nil
	}
	h := t.findHolder(req, state, now)
	if h == nil || !t.hasRoom(h, 1+len(entries), now) {
		return nil
	}
	h.seq, h.lastSeen, h.scope = max(h.seq, req.Seq), now, h.scope.with(req.Scope)
	h.takesLinks = h.takesLinks || req.TakesLinks
	h.settings.add(state, page.Dir.Home())
	s := t.findShare(h, id, term, now)
	if s == nil {
		return nil
	}
	d := s.byInode[req.Dir]
	if d != nil && d.recall != 0 {
		return nil
	}
	if d == nil {
		d = &delegation{share: s, dir: req.Dir, bucket: page.Dir.Home()}
		t.cover(d, req.Dir)
		t.stats.Grants++
	}
	d.seq = max(d.seq, req.Seq)
	for i := range entries {
		if e := &entries[i]; e.Covered && !w.touched[e.Attr.ID] {
			t.cover(d, e.Attr.ID)
		} else {
			e.Covered = false
		}
	}
	g := &Grant{Epoch: h.epoch, Lease: Lease{Partition: id, Term: term}, ClaimPause: claimPause}
	if len(h.recalls) == 0 {
		g.Lease = s.extend(now, left, arrived)
	}
	return g
}
