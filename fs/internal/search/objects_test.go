package search

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// objectStore is what S3 and REST have in common. Its errors have the kinds of REST.
type objectStore interface {
	// get reads a range if length is not 0.
	get(ctx context.Context, key string, offset, length int64) (fetched, error)
	put(ctx context.Context, key, data string, c condition) (model.Number, error)
	// upload stores the parts of a multipart upload, and returns how to end that.
	upload(ctx context.Context, key, data string) (complete func(condition) error, abort func() error, _ error)
	copy(ctx context.Context, from, to string) error
	remove(ctx context.Context, key string) error
	// removeAll deletes in one request, and returns the result of each item. S3 ignores their inodes, and
	// REST returns errLeft for those that it has left.
	removeAll(ctx context.Context, items []api.Listed) ([]error, error)
	// scan returns a page of the keys that follow one.
	scan(ctx context.Context, prefix, after string, limit int) (page []model.Size, more bool, _ error)
}

type fetched struct {
	data, etag string
	inode      model.Number // 0 through S3
}

// condition is If-None-Match: * or If-Match.
type condition struct {
	absent bool
	etag   string
}

// storeClient is a client of S3 or REST.
type storeClient struct {
	*model.Client
	objectStore
	site *site
	rest *api.Client // nil for S3
}

func (s *site) newStoreClients(rng *rand.Rand) []*storeClient {
	clients := []*storeClient{}
	for range 1 + rng.IntN(2) {
		if name, key := s.retryingUser(rng); s.adopts(restClients) {
			c := s.connect(s.newClientHost().Env(), key, rng)
			clients = append(clients, &storeClient{&model.Client{Name: s.unique(name) + "-rest"}, restStore{c}, s, c})
		}
	}
	if name, key := s.anyUser(rng); s.adopts(s3Clients) {
		clients = append(clients, &storeClient{&model.Client{Name: s.unique(name) + "-s3"}, s.newS3(s.newClientHost(), key, branch(rng)), s, nil})
	}
	return clients
}

// user is a client that does random tasks on the keys of an arena.
type user struct {
	actor
	*storeClient
}

// An objectTask does nothing if the client's API lacks its operation.
type objectTask func(u *user, key string)

const (
	taskPut      feature = "put"
	taskGet      feature = "get"
	taskScan     feature = "list-objects"
	customerKeys feature = "customer-keys"
)

var objectTasks = []action[objectTask]{
	{taskPut, func(u *user, key string) { u.write(&model.Call{Key: key}, "") }},
	{"conditional-put", conditionalPut},
	{"multipart-upload", multipartUpload},
	{taskGet, func(u *user, key string) { u.fetch(&model.Call{Key: u.orInTree(key)}) }},
	{"get-range", func(u *user, key string) {
		u.fetch(&model.Call{Key: key, Offset: u.anyOffset(), Length: 1 + u.anyOffset()})
	}},
	{taskScan, scanKeys},
	{"delete", func(u *user, key string) { u.delete(u.orInTree(key)) }},
	{"bulk-delete", bulkDelete},
	{"copy", func(u *user, key string) {
		if c := (&model.Call{Op: model.Copy, Key: key, ToKey: u.anyKey()}); c.ToKey != key {
			u.do(c, func(ctx context.Context) error { return u.copy(ctx, u.full(key), u.full(c.ToKey)) })
		}
	}},
	{customerKeys, func(u *user, _ string) {
		switch key := fmt.Sprint(pick(u.rng, mainDirs[0], model.Implicit+"/"), model.Secret, u.rng.IntN(2)); {
		case u.rest != nil:
		case u.oneIn(6):
			u.delete(key)
		case u.oneIn(2):
			u.write(&model.Call{Key: key}, "")
		default:
			u.fetch(&model.Call{Key: key})
		}
	}},
	{"rename-key", onREST(func(u *user, key string) { u.move(key, u.anyKey(), u.oneIn(4), false) })},
	{"rename-prefix", onREST(func(u *user, _ string) {
		if from := u.rng.IntN(2); u.oneIn(3) {
			u.move(mainDirs[from]+subdir+"/", mainDirs[1-from]+subdir+"/", true, false)
		} else {
			u.move(leftTwin, rightTwin, false, true)
		}
	})},
	{"link-key", onREST(func(u *user, key string) {
		// The manual calls an operation on one name atomic, so the link is to a file that stays.
		from := mainDirs[1] + u.unique()
		if u.write(&model.Call{Key: from}, "") {
			u.do(&model.Call{Op: model.LinkKey, Key: from, ToKey: key}, func(ctx context.Context) error {
				return u.rest.LinkObject(ctx, bucket, u.full(from), api.Target{Key: api.Name(u.full(key))})
			})
		}
	})},
	{"patch-mode", onREST(func(u *user, key string) {
		c := &model.Call{Op: model.Chmod, Key: key, Mode: u.anyMode()}
		u.do(c, func(ctx context.Context) error {
			_, err := u.rest.SetAttributes(ctx, bucket, u.full(key), api.SetAttr{Mode: &c.Mode})
			return err
		})
	})},
	{"append-by-inode", onREST(func(u *user, key string) {
		if found, ok := u.fetch(&model.Call{Key: key}); ok {
			c := &model.Call{Op: model.Append, Inode: found.inode, Data: u.newData()}
			u.do(c, func(ctx context.Context) error {
				_, _, err := u.rest.Append(ctx, object.InodeID(c.Inode), strings.NewReader(c.Data), api.WriteOptions{})
				return err
			})
		}
	})},
}

func onREST(task objectTask) objectTask {
	return func(u *user, key string) {
		if u.rest != nil {
			task(u, key)
		}
	}
}

func (u *user) run(deck []action[objectTask], count int, pause time.Duration) {
	for ; count > 0 && len(deck) > 0 && !u.isDone(); count-- {
		task, before := pick(u.rng, deck...), u.arena.Len()
		if task.do(u, u.anyKey()); u.arena.Len() > before {
			u.lane.use(task.feature)
		}
		time.Sleep(upTo(u.rng, pause))
	}
}

// full returns the key in the bucket.
func (u *user) full(key string) string { return u.arena.prefix + key }

func (u *user) anyKey() string {
	dir := u.anyDir()
	if dir == model.Implicit+"/" && u.oneIn(2) {
		dir += dir
	}
	return fmt.Sprint(dir, u.rng.IntN(u.reach))
}

// orInTree sometimes returns a key in the directory that mounts make and remove.
func (u *user) orInTree(key string) string {
	if u.oneIn(5) {
		return mainDirs[0] + subdir + pick(u.rng, "/0", "/1", "/"+subdir+"0/0")
	}
	return key
}

// do runs and records a call, and reports whether it has succeeded.
func (u *user) do(c *model.Call, run func(context.Context) error) bool {
	u.arena.record(u.site, u.Client, c, func() error { return run(u.site.ctx) }, func(err error) model.Result {
		switch {
		case u.site.ctx.Err() != nil:
			return model.Crashed
		case err == errLeft:
			return model.Refused
		case err == errPerhapsLeft:
			return model.Crashed // an unknown outcome that needs no excuse
		case c.Op == model.Put && c.Exclusive && object.IsKind(err, object.KindPrecondition):
			return model.Exists
		case c.Op == model.Chmod && object.IsKind(err, object.KindConflict) && strings.Contains(err.Error(), "was replaced"):
			return model.Refused // see PATCH in docs/reference/rest-api.md
		}
		return u.site.resultOf(err)
	})
	if c.Result == model.Failed {
		u.site.vet(c.String(), c.Err)
	}
	if object.IsKind(c.Err, object.KindQuota) {
		u.lane.overQuota.Store(true)
	}
	return c.Err == nil
}

func (u *user) fetch(c *model.Call) (found fetched, ok bool) {
	c.Op = model.Get
	ok = u.do(c, func(ctx context.Context) (err error) {
		found, err = u.get(ctx, u.full(c.Key), c.Offset, c.Length)
		c.Data, c.Inode = found.data, found.inode
		return ignoring(err, object.KindRange)
	})
	return found, ok
}

func (u *user) write(c *model.Call, etag string) bool {
	c.Op, c.Data = model.Put, u.newData()
	return u.store(c, func(ctx context.Context) (err error) {
		c.Inode, err = u.put(ctx, u.full(c.Key), c.Data, condition{c.Exclusive, etag})
		return err
	})
}

// store makes a Put, of which the webhook must hear.
func (u *user) store(c *model.Call, run func(context.Context) error) bool {
	ok := u.do(c, run)
	if ok {
		u.site.events.expect(u.full(c.Key), len(c.Data))
	}
	return ok
}

func (u *user) delete(key string) {
	u.do(&model.Call{Op: model.Delete, Key: key}, func(ctx context.Context) error { return u.remove(ctx, u.full(key)) })
}

func (u *user) move(from, to string, exclusive, exchange bool) {
	if from != to {
		u.do(&model.Call{Op: model.Move, Key: from, ToKey: to, Exclusive: exclusive, Exchange: exchange}, func(ctx context.Context) error {
			return u.rest.RenameObject(ctx, bucket, u.full(from), api.Target{Key: api.Name(u.full(to)), NoReplace: exclusive, Exchange: exchange})
		})
	}
}

// conditionalPut writes on the condition of what was there a moment ago.
func conditionalPut(u *user, key string) {
	read := &model.Call{Key: key}
	if found, ok := u.fetch(read); ok {
		u.write(&model.Call{Key: key, Conditional: true, Was: found.data}, found.etag)
	} else if read.Result == model.Gone {
		u.write(&model.Call{Key: key, Exclusive: true}, "")
	}
}

// multipartUpload completes an upload, aborts it, or leaves it.
func multipartUpload(u *user, key string) {
	c := &model.Call{Op: model.Put, Key: key, Data: u.newData(), Exclusive: u.oneIn(4)}
	switch complete, abort, err := u.upload(u.site.ctx, u.full(key), c.Data); {
	case !u.site.vet("uploading parts of "+u.full(key), err), u.oneIn(10):
	case u.oneIn(8):
		u.site.vet("aborting an upload", abort())
	default:
		u.store(c, func(context.Context) error { return complete(condition{absent: c.Exclusive}) })
	}
}

// scanKeys lists a prefix. Each page is a call of its own.
func scanKeys(u *user, _ string) {
	prefix, limit := pick(u.rng, "", "", u.anyDir()), pick(u.rng, 4, 1000, 1000)
	for after, pages := "", 0; pages < 4; pages++ {
		c, last := &model.Call{Op: model.Scan, Key: prefix, ToKey: after}, after
		ok := u.do(c, func(ctx context.Context) (err error) {
			var page []model.Size
			page, c.More, err = u.scan(ctx, u.full(prefix), u.full(after), limit)
			for _, entry := range page {
				if last = strings.TrimPrefix(entry.Key, u.arena.prefix); !strings.HasSuffix(entry.Key, "/") {
					c.Sizes = append(c.Sizes, model.Size{Key: last, Bytes: entry.Bytes})
				}
			}
			return err
		})
		if after = last; !ok || !c.More {
			return
		}
	}
}
