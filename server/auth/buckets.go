package auth

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// bucketFresh is for how long a bucket's owner and policy are believed without asking again.
	bucketFresh = 5 * time.Second
	// bucketKept is for how long they are believed while nobody answers.
	bucketKept = time.Minute
	// bucketPatience bounds the wait for an answer while what is known is still good.
	bucketPatience = time.Second
	// exposureTimeout bounds a lookup of Exposure, and is the pause after one that finds nothing.
	exposureTimeout = 100 * time.Millisecond

	maxBuckets  = 10_000   // remembered ones
	maxPolicies = 16 << 20 // bytes of their policies, as they are written
)

// buckets are those that requests were about.
type buckets struct {
	mu    sync.Mutex                               // guards the rest, and tried of each
	known simplelru.LRUCache[string, *knownBucket] // an interface: see cache.LRU
	size  int                                      // bytes of policies
	// missed is when Exposure last looked for a bucket in vain.
	missed time.Time
}

func newBuckets() *buckets {
	b := &buckets{}
	b.known, _ = simplelru.NewLRU(maxBuckets, func(_ string, k *knownBucket) { b.size -= k.size }) // the size is valid
	return b
}

type knownBucket struct {
	replication.Bucket
	rules  *policy.Policy
	named  *policy.Policy // the rules that hold if the bucket may not be public
	closed bool           // nobody comes in without credentials, whatever the rules say
	list   *policy.List
	listed bool        // access lists count
	single bool        // and let in single users alone
	public atomic.Bool // its policy admits everyone, or an anonymous request was admitted
	// policyGranted and listGranted are the standbys during which its policy and its ACL were set.
	policyGranted, listGranted uint64
	part                       standbyPart // as of before it was read
	// generation is that of the users before it was read. The names in its settings may have been those
	// of others than the users who were added later.
	generation uint64

	size  int
	asked time.Time // it is no older than this
	tried time.Time // when somebody last went to ask
}

// standbyPart is what a bucket's name stands for at a site that stands by. What was cached under another
// must not be used.
type standbyPart struct {
	standby uint64
	target  object.InodeID // or 0 if the site serves that name
}

func (a *Authority) partOf(users *control.Users, name string) (part standbyPart) {
	if users == nil || users.Standby == 0 {
		return part
	}
	part.standby = users.Standby
	if state := a.node.LocalControl(); state != nil {
		if i := slices.IndexFunc(state.ReadOnly, func(b control.ReadOnlyBucket) bool { return b.Name == name }); i >= 0 {
			part.target = state.ReadOnly[i].Root
		}
	}
	return part
}

// addedAt returns the generation at which a user, or its provider, was added. u may be nil.
func addedAt(users *control.Users, u *control.User) uint64 {
	if u == nil {
		return 0
	}
	if name, _, federated := strings.Cut(u.Name, ":"); federated && users.Providers[name] != nil {
		return users.Providers[name].Since
	}
	return u.Since
}

func newKnown(b replication.Bucket, asked time.Time) *knownBucket {
	k := &knownBucket{asked: asked, tried: asked, size: len(b.Xattrs[policy.Attribute]) + len(b.Xattrs[policy.ListAttribute])}
	k.rules = policy.Kept(b.Xattrs[policy.Attribute])
	k.named = k.rules.WithoutEveryone()
	block := policy.KeptBlock(b.Xattrs[policy.BlockAttribute])
	k.closed, k.single = block.RestrictPublicBuckets && k.rules.Public(), block.IgnorePublicAcls
	if k.listed = policy.HasLists(b.Xattrs[policy.OwnershipAttribute]); k.listed {
		k.list = policy.KeptList(b.Xattrs[policy.ListAttribute], b.Root.String())
	}
	k.policyGranted = bucketsettings.GrantedDuring(b.Xattrs, policy.Attribute)
	k.listGranted = bucketsettings.GrantedDuring(b.Xattrs, policy.ListAttribute)
	k.public.Store(!k.closed && k.rules.AllowsEveryone())
	b.Xattrs = nil // it may be large
	k.Bucket = b
	return k
}

// bucket finds who owns a bucket, which one it is (one that was deleted and made anew is another), and what its policy
// says; nil: there is none.
func (a *Authority) bucket(ctx context.Context, name string, now bool) (*knownBucket, error) {
	return a.bucketAt(ctx, name, 0, now)
}

// bucketAt is bucket for a request by inode ID, if root is not 0. That needs no control group.
func (a *Authority) bucketAt(ctx context.Context, name string, root object.InodeID, now bool) (*knownBucket, error) {
	k, good := a.buckets.look(name, now)
	if good && !now {
		return k, nil
	}
	if k != nil && !now {
		short, cancel := context.WithTimeout(ctx, bucketPatience)
		defer cancel()
		ctx = short
	}
	asked, users := time.Now(), a.node.CachedUsers()
	part := a.partOf(users, name)
	b, err := a.readBucket(ctx, name, root)
	switch {
	case object.IsKind(err, object.KindBucketNotFound), object.IsKind(err, object.KindInvalid):
		a.buckets.note(name, nil)
		return nil, nil
	case err != nil && k != nil && !now:
		return k, nil
	case err != nil:
		return nil, err
	}
	fresh := newKnown(b, asked)
	fresh.part = part
	if users != nil {
		fresh.generation = users.Generation
	}
	if k != nil && k.Root == b.Root && k.public.Load() {
		fresh.public.Store(true)
	}
	a.buckets.note(name, fresh)
	return fresh, nil
}

func (a *Authority) readBucket(ctx context.Context, name string, root object.InodeID) (replication.Bucket, error) {
	if root != 0 {
		b, err := a.node.BucketByRoot(ctx, root)
		if err == nil && b.Name == name || err != nil && !object.IsKind(err, object.KindStale) {
			return b, err
		}
	}
	return a.node.Bucket(ctx, name)
}

// look is what is known of a bucket; nil: nothing that may be believed. It is good as long as it is new, or somebody else is asking.
func (b *buckets) look(name string, now bool) (k *knownBucket, good bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if k, _ = b.known.Get(name); k == nil || time.Since(k.asked) > bucketKept {
		return nil, false
	}
	good = time.Since(k.tried) < bucketFresh
	if !good && !now {
		k.tried = time.Now()
	}
	return k, good
}

// note remembers a bucket; nil: that there is none.
func (b *buckets) note(name string, k *knownBucket) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.known.Remove(name)
	if k == nil {
		return
	}
	b.known.Add(name, k)
	for b.size += k.size; b.size > maxPolicies; {
		b.known.RemoveOldest()
	}
}

// Exposure reports whether a bucket is known to exist, and to admit anonymous requests. The result may be
// old, and authorizes nothing. It is cheap for any name, so it may precede a request's queue and rate.
func (a *Authority) Exposure(ctx context.Context, bucket string) (exists, public bool) {
	b := a.buckets
	b.mu.Lock()
	k, _ := b.known.Get(bucket)
	lookUp := k == nil && time.Since(b.missed) >= exposureTimeout
	if b.mu.Unlock(); lookUp {
		ctx, cancel := context.WithTimeout(ctx, exposureTimeout)
		defer cancel()
		if k, _ = a.bucket(ctx, bucket, false); k == nil { // the request meets an error again by itself
			b.mu.Lock()
			defer b.mu.Unlock()
			b.missed = time.Now()
		}
	}
	return k != nil, k != nil && k.public.Load()
}

// Forget has a bucket's owner and policy asked for anew by the next request at this node. Others learn of a change within 5 s.
func (a *Authority) Forget(bucket string) { a.buckets.note(bucket, nil) }
