package workload

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/linear"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// recordSize is the bytes of one append.
const recordSize = 16

// Client makes one REST operation after the other, and records each in the run's history.
type Client struct {
	*Run
	ID   int
	API  *api.Client
	Rand *rand.Rand

	logs    map[string]object.InodeID // by key
	planted nameGroup
	unknown bool // some operation had an unknown outcome since this was last cleared
}

// NewClient returns a client whose choices follow from its ID and a seed.
func (r *Run) NewClient(id int, c *api.Client, seed uint64) *Client {
	return &Client{Run: r, ID: id, API: c, Rand: rand.New(rand.NewPCG(seed, uint64(id))), logs: map[string]object.InodeID{}}
}

// Outcome is Run.Outcome, and remembers an unknown one.
func (c *Client) Outcome(what string, err error) linear.Output {
	out := c.Run.Outcome(what, err)
	c.unknown = c.unknown || out.Result == linear.Unknown
	return out
}

// Work makes operations until working ends, at most one every pace.
// The last one is let finish, so that its outcome is known.
func (c *Client) Work(working context.Context, pace time.Duration, readOnly bool) {
	ctx := c.T.Context()
	for working.Err() == nil {
		gen := c.Generation()
		switch p := c.Rand.IntN(100); {
		case p < 30:
			c.register(ctx, gen, readOnly)
		case p < 55:
			c.names(ctx, nameGroup{gen: gen}, readOnly)
		case p < 75:
			c.trees(ctx, gen, readOnly)
		case p < 90:
			c.log(ctx, gen, readOnly)
		case !readOnly:
			c.keep(ctx)
		}
		pause := pace/2 + time.Duration(c.Rand.Int64N(int64(pace)))
		if c.unknown { // each one doubles the orders that the check may have to try
			pause, c.unknown = 10*pause, false
		}
		_ = wait.Sleep(working, pause)
	}
}

// register is an operation on one key that has a group of its own.
func (c *Client) register(ctx context.Context, gen int, readOnly bool) {
	key := RegisterKey(gen, c.Rand.IntN(Registers))
	in := linear.Input{Group: key}
	if p := c.Rand.IntN(100); readOnly || p < 45 {
		c.get(ctx, key, in)
		return
	} else if p < 55 {
		in.Verb = linear.Delete
		c.History.Do(c.ID, in, func() linear.Output {
			return c.Outcome("delete "+key, c.API.Delete(ctx, BucketOf(key), key, api.Conditions{}))
		})
		return
	} else if p < 85 { // on the condition of what was there a moment ago
		if out := c.get(ctx, key, in); out.Result == linear.Missing {
			in.Absent = true
		} else if out.Result == linear.OK {
			in.Match = out.Value
		}
	}
	c.put(ctx, key, in)
}

func (c *Client) put(ctx context.Context, key string, in linear.Input) {
	value, b := c.NewValue(RandomSize(c.Rand))
	in.Verb, in.Value = linear.Put, value
	cond := api.Conditions{}
	if in.Absent {
		cond.IfNoneMatch = []string{"*"}
	}
	if in.Match != "" {
		c.mu.Lock()
		cond.IfMatch = []string{c.etags[in.Match]}
		c.mu.Unlock()
	}
	c.History.Do(c.ID, in, func() linear.Output {
		_, err := c.API.Put(ctx, BucketOf(key), key, bytes.NewReader(b), api.PutOptions{Cond: cond})
		return c.Outcome("put "+key, err)
	})
}

// Fetch reads a whole object.
func (c *Client) Fetch(ctx context.Context, key string) (b []byte, etag string, err error) {
	r, err := c.API.Get(ctx, BucketOf(key), key, api.GetOptions{})
	if err != nil {
		return nil, "", err
	}
	defer r.Close()
	b, err = io.ReadAll(r)
	return b, r.ETag, err
}

func (c *Client) get(ctx context.Context, key string, in linear.Input) linear.Output {
	in.Verb = linear.Get
	return c.History.Do(c.ID, in, func() linear.Output {
		b, etag, err := c.Fetch(ctx, key)
		out := c.Outcome("get "+key, err)
		if err == nil {
			out.Value = c.ValueOf(sha256.Sum256(b))
			c.mu.Lock()
			defer c.mu.Unlock()
			c.etags[out.Value] = etag
		}
		return out
	})
}

// nameGroup is the names of a generation that share a history: two in each of two directories. Those
// are made with their first name and vanish with their last, unless they are in trees.
type nameGroup struct {
	gen     int
	inTrees bool // each directory stays, below one that is exchanged with the other's
}

func (g nameGroup) String() string {
	if g.inTrees {
		return fmt.Sprintf("trees/%d", g.gen)
	}
	return fmt.Sprintf("names/%d", g.gen)
}

// tree returns the key of one of the two directories that are exchanged. They have different parents.
func (g nameGroup) tree(i int) string {
	return fmt.Sprintf("%stree%d%s", Prefix(g.gen), g.gen, []string{"a/", "b/c/"}[i])
}

func (g nameGroup) key(name int) string {
	if g.inTrees {
		return fmt.Sprintf("%sdir/%c", g.tree(name/2), "xy"[name%2])
	}
	return fmt.Sprintf("%sdir%d%c/%c", Prefix(g.gen), g.gen, "ab"[name/2], "xy"[name%2])
}

// trees is an operation on names whose directories are renamed, or such a rename.
func (c *Client) trees(ctx context.Context, gen int, readOnly bool) {
	g := nameGroup{gen, true}
	if readOnly || c.Rand.IntN(100) >= 25 {
		if readOnly || c.plant(ctx, g) {
			c.names(ctx, g, readOnly)
		}
		return
	}
	if c.plant(ctx, g) {
		c.History.Do(c.ID, linear.Input{Group: g.String(), Verb: linear.Exchange}, func() linear.Output {
			return c.Outcome("exchange "+g.tree(0), c.API.RenameObject(ctx, BucketOf(g.tree(0)), g.tree(0), api.Target{Key: api.Name(g.tree(1)), Exchange: true}))
		})
	}
}

// plant makes the directories of a group explicit, and reports whether it knows them to be.
func (c *Client) plant(ctx context.Context, g nameGroup) bool {
	for i := 0; i < 2 && c.planted != g; i++ {
		key := g.tree(i) + "dir/"
		if _, err := c.API.Put(ctx, BucketOf(key), key, strings.NewReader(""), api.PutOptions{}); err != nil {
			c.Outcome("put "+key, err)
			return false
		}
	}
	c.planted = g
	return true
}

// names is an operation on a few names that renames bind together.
func (c *Client) names(ctx context.Context, g nameGroup, readOnly bool) {
	name := c.Rand.IntN(linear.Names)
	in := linear.Input{Group: g.String(), Name: name}
	key := g.key(name)
	p := c.Rand.IntN(100)
	switch {
	case readOnly && p < 50, p < 20:
		c.get(ctx, key, in)
	case readOnly, p < 40:
		c.list(ctx, g, c.Rand.IntN(2))
	case p < 65:
		c.put(ctx, key, in)
	case p < 75:
		in.Verb = linear.Delete
		c.History.Do(c.ID, in, func() linear.Output {
			return c.Outcome("delete "+key, c.API.Delete(ctx, BucketOf(key), key, api.Conditions{}))
		})
	default:
		in.Verb, in.To = linear.Rename, (name+1+c.Rand.IntN(linear.Names-1))%linear.Names
		to := g.key(in.To)
		c.History.Do(c.ID, in, func() linear.Output {
			return c.Outcome("rename "+key+" to "+to, c.API.RenameObject(ctx, BucketOf(key), key, api.Target{Key: api.Name(to)}))
		})
	}
}

// list reads the two names of one directory at once.
func (c *Client) list(ctx context.Context, g nameGroup, dir int) {
	first := 2 * dir
	in := linear.Input{Group: g.String(), Verb: linear.List, From: first, End: first + 2}
	prefix := strings.TrimSuffix(g.key(first), "x")
	c.History.Do(c.ID, in, func() linear.Output {
		// A page that ends early, as one may where names change all the time, says nothing of those behind its cursor.
		page, err := c.API.List(ctx, BucketOf(prefix), api.ListOptions{Prefix: prefix})
		for err == nil && page.Cursor != "" {
			page, err = c.API.List(ctx, BucketOf(prefix), api.ListOptions{Prefix: prefix})
		}
		out := c.Outcome("list "+prefix, err)
		for _, o := range page.Objects {
			for i := first; i < first+2; i++ {
				if string(o.Key) == g.key(i) && len(o.SHA256) == sha256.Size {
					out.Values[i] = c.ValueOf([32]byte(o.SHA256))
				}
			}
		}
		return out
	})
}

func logKey(gen int) string { return fmt.Sprintf("%slog/%d", Prefix(gen), gen) }

// log appends to the object of this generation, or reads it.
func (c *Client) log(ctx context.Context, gen int, readOnly bool) {
	key := logKey(gen)
	in := linear.Input{Group: key}
	if readOnly || c.Rand.IntN(100) < 30 {
		c.readLog(ctx, key, in)
		return
	}
	ino, ok := c.logs[key]
	if !ok {
		made, err := c.API.Put(ctx, BucketOf(key), key, strings.NewReader(""), api.PutOptions{Cond: api.Conditions{IfNoneMatch: []string{"*"}}})
		if err != nil {
			c.Outcome("make "+key, err)
			if made, err = c.API.Head(ctx, BucketOf(key), key, api.Conditions{}); err != nil {
				c.Outcome("head "+key, err)
				return
			}
		}
		ino = object.InodeID(made.Inode)
		c.logs[key] = ino
	}
	in.Verb, in.Value = linear.Append, fmt.Sprintf("%0*d", recordSize, c.Next())
	c.History.Do(c.ID, in, func() linear.Output {
		_, at, err := c.API.Append(ctx, ino, strings.NewReader(in.Value), api.WriteOptions{})
		out := c.Outcome("append to "+key, err)
		out.Offset = at
		return out
	})
}

func (c *Client) readLog(ctx context.Context, key string, in linear.Input) {
	in.Verb = linear.Read
	c.History.Do(c.ID, in, func() linear.Output {
		b, _, err := c.Fetch(ctx, key)
		if object.IsKind(err, object.KindNotFound) { // nobody has made it yet: it is as good as empty
			return linear.Output{Result: linear.OK}
		}
		out := c.Outcome("read "+key, err)
		out.Offset = int64(len(b))
		var records []string
		for rec := range slices.Chunk(b, recordSize) {
			out.Value, records = linear.Chain(out.Value, string(rec)), append(records, string(rec))
		}
		c.History.SawLog(in.Group, records)
		return out
	})
}

// keep writes a key that no client touches again. Every third is a copy whose source is then
// deleted, so that its chunks must outlive the object that brought them.
func (c *Client) keep(ctx context.Context) {
	value, b := c.NewValue(RandomSize(c.Rand))
	prefix := Prefix(c.Rand.IntN(2))
	key, source := fmt.Sprintf("%skeep/%d/%s", prefix, c.ID, value), fmt.Sprintf("%ssource/%d/%s", prefix, c.ID, value)
	if c.Rand.IntN(3) > 0 {
		source = key
	}
	c.Keep(key, value, func() bool {
		_, err := c.API.Put(ctx, BucketOf(key), source, bytes.NewReader(b), api.PutOptions{})
		if err == nil && source != key {
			_, err = c.API.Copy(ctx, BucketOf(key), source, api.Target{Key: api.Name(key)}, api.Conditions{})
			c.Outcome("delete "+source, c.API.Delete(ctx, BucketOf(key), source, api.Conditions{}))
		}
		if result := c.Outcome("write "+key, err).Result; result != linear.OK && result != linear.Unknown {
			c.T.Errorf("write %s: %v", key, err)
		}
		return err == nil
	})
}

// ReadAll reads everything of all generations once more, and reports whether each read was answered.
func (c *Client) ReadAll(ctx context.Context) bool {
	c.unknown = false
	for gen := range c.Generation() + 1 {
		for k := range Registers {
			key := RegisterKey(gen, k)
			c.get(ctx, key, linear.Input{Group: key})
		}
		for _, g := range []nameGroup{{gen, false}, {gen, true}} {
			for name := range linear.Names {
				c.get(ctx, g.key(name), linear.Input{Group: g.String(), Name: name})
			}
			c.list(ctx, g, 0)
			c.list(ctx, g, 1)
		}
		key := logKey(gen)
		c.readLog(ctx, key, linear.Input{Group: key})
	}
	return !c.unknown
}

// CheckKept compares what was written once, and acknowledged, with what is there.
func (c *Client) CheckKept(ctx context.Context) {
	listed := map[string]bool{}
	for i := range 2 {
		o := api.ListOptions{Prefix: Prefix(i) + "keep/"}
		for {
			page, err := c.API.List(ctx, BucketOf(o.Prefix), o)
			if err != nil {
				c.T.Error(err)
				return
			}
			for _, obj := range page.Objects {
				key := string(obj.Key)
				listed[key] = true
				if !c.tried[key] && !strings.HasSuffix(key, "/") { // mounts make directories
					c.T.Errorf("%s is listed; no client wrote it", key)
				}
			}
			if o.Cursor = page.Cursor; o.Cursor == "" {
				break
			}
		}
	}
	for key, value := range c.kept {
		if !listed[key] {
			c.T.Errorf("%s was acknowledged and is not listed", key)
		}
		b, _, err := c.Fetch(ctx, key)
		if got := c.ValueOf(sha256.Sum256(b)); err != nil || got != value {
			c.T.Errorf("%s was acknowledged as %s and holds %s: %v", key, value, got, err)
		}
	}
}
