// Package conns shares a server's connections among its users. At the limit, it admits a new connection
// by closing one of the user who holds most. See "Connections" in internal/fair/DESIGN.md.
package conns

import (
	"context"
	"hash/crc32"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/peeruser"
)

// addressGroups bounds the results of Conn.AddressGroup.
const addressGroups = 1024

// Table has the open connections of a server. It is safe for concurrent use.
type Table struct {
	limit int

	mu       sync.Mutex // guards the fields below; it is taken before a Conn's
	open     map[*Conn]struct{}
	accepted uint64
	victims  []candidate // those that are closed next
	planned  time.Time
}

// NewTable returns a table of up to limit connections.
func NewTable(limit int) *Table { return &Table{limit: limit, open: map[*Conn]struct{}{}} }

// Len returns the number of open connections.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open)
}

// Admit adds a connection, and reports whether the table was full. If no other can give way, it closes
// this one and returns nil. The caller must Close the result.
func (t *Table) Admit(raw net.Conn) (_ *Conn, full bool) {
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String()) // the clients of a Unix socket have none
	c := &Conn{table: t, raw: raw, host: host, opened: time.Now()}
	c.group = "//" + strconv.Itoa(int(crc32.ChecksumIEEE([]byte(host))%addressGroups))
	c.use.idleSince = c.opened
	loser := t.add(c)
	if loser != nil {
		_ = loser.Close() // its client sees that either way
	}
	if loser == c {
		return nil, true
	}
	return c, loser != nil
}

// add returns the connection that has no place: nil, c, or the one whose place c has taken.
func (t *Table) add(c *Conn) (loser *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.open) >= t.limit {
		if loser = t.nextVictim(c.opened); loser == nil {
			return c
		}
		delete(t.open, loser)
	}
	t.accepted++
	c.serial, t.open[c] = t.accepted, struct{}{}
	return loser
}

// Conn is a connection's place in a Table. It is safe for concurrent use. What a request calls takes only
// the lock of its own connection, and allocates nothing.
type Conn struct {
	table       *Table
	raw         net.Conn
	host, group string
	opened      time.Time
	serial      uint64       // in the order of Admit
	bodyBytes   atomic.Int64 // see BeginBody
	ownUser     atomic.Bool  // CheckUser has succeeded

	mu     sync.Mutex // guards the fields below
	use    use
	ctx    context.Context
	cancel context.CancelFunc
}

// use is what a connection does.
type use struct {
	owner     string // the user of its last request, or ""
	activity  activity
	idleSince time.Time
}

// activity is ordered by the harm of closing the connection.
type activity uint8

const (
	idle activity = iota
	reading
	changing
	arriving // it is too new to have shown its user; only candidates have this
)

type connKey struct{}

// Attach returns the context of the connection's requests, which ends when it is closed. Call it once.
func (c *Conn) Attach(parent context.Context) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ctx, c.cancel = context.WithCancel(context.WithValue(parent, connKey{}, c))
	return c.ctx
}

// Context returns the result of Attach.
func (c *Conn) Context() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ctx
}

// Of returns the connection of a request's context, or nil if the server has not accepted it itself.
func Of(ctx context.Context) *Conn {
	c, _ := ctx.Value(connKey{}).(*Conn)
	return c
}

// AddressGroup returns a name for the client's address, one of a bounded number that no user or bucket
// has. c may be nil.
func (c *Conn) AddressGroup() string {
	if c == nil {
		return ""
	}
	return c.group
}

// CheckUser is peeruser.Check. A connection that has passed is not looked up again.
func (c *Conn) CheckUser() error {
	if c.ownUser.Load() {
		return nil
	}
	if err := peeruser.Check(c.raw); err != nil {
		return err
	}
	c.ownUser.Store(true)
	return nil
}

// SetState records that a request has begun or ended, and ignores the other states.
func (c *Conn) SetState(state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateActive:
		c.use.activity = reading
	case http.StateIdle:
		c.use.activity, c.use.idleSince = idle, time.Now()
	}
}

// Claim gives the connection to the user of its current request, and says whether that changes anything.
// c may be nil.
func (c *Conn) Claim(user string, changes bool) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.use.owner = user; changes {
		c.use.activity = changing
	}
}

// BeginBody announces that a response's header and first n bytes are being written. Call it with 0
// afterwards. c may be nil.
func (c *Conn) BeginBody(n int) {
	if c != nil {
		c.bodyBytes.Store(int64(n))
	}
}

// TakeBody returns what BeginBody has announced, once. A write of up to that many bytes cannot hold both
// the header and those bytes, so another follows it. c may be nil.
func (c *Conn) TakeBody() int {
	if c == nil {
		return 0
	}
	return int(c.bodyBytes.Swap(0))
}

// Close closes the connection, ends its request, and frees its place. It may be called again.
func (c *Conn) Close() error {
	c.table.mu.Lock()
	delete(c.table.open, c)
	c.table.mu.Unlock()
	err := c.raw.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel != nil {
		c.cancel()
	}
	return err
}
