package snapshots

import (
	"cmp"
	"context"
	"iter"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file compares the histories of keys, for a mirror.

// HistoryComparison walks two states of a bucket key by key. It follows no renames, because versions stay
// at their keys. One goroutine at a time may use it.
type HistoryComparison struct {
	*Comparison
	versioning       *control.Versioning // nil if the bucket shows no noncurrent versions
	oldKeys, newKeys *keyReader          // oldKeys is nil for an empty bucket
}

// CompareHistory prepares such a comparison. A nil old is an empty bucket, and a nil new the bucket as it
// is, which nothing but the caller may change meanwhile.
func (svc *Service) CompareHistory(ctx context.Context, old, new *Tree) (h *HistoryComparison, err error) {
	now, s := state(new), scope{history: true}
	if new == nil {
		now = changing{live{svc}}
	}
	h = &HistoryComparison{}
	if old == nil {
		h.Comparison = &Comparison{new: svc.newLocator(now, new.info.Root), scope: s}
	} else if h.Comparison, err = svc.compare(ctx, old, now, s); err != nil {
		return nil, err
	} else {
		h.oldKeys = h.old.keys()
	}
	h.newKeys, h.versioning = h.new.keys(), svc.Cluster.Versioning(h.new.root.inode)
	return h, nil
}

// VisitAll makes a comparison visit every key, also where nothing has changed.
func (c *Comparison) VisitAll() { c.guide, c.all = nil, true }

// ChangedKey is a key whose history differs, with its current files.
type ChangedKey struct {
	Key      string
	Old, New *object.Inode // nil on a side that lacks it
	Dangling bool          // as in Pair

	of *HistoryComparison
}

// Keys yields the changed keys from one on, in order, but for those of directories.
func (h *HistoryComparison) Keys(ctx context.Context, from string) iter.Seq2[ChangedKey, error] {
	return func(yield func(ChangedKey, error) bool) {
		for k, err := range h.KeysAndDirs(ctx, from) {
			if !strings.HasSuffix(k.Key, "/") && !yield(k, err) {
				return
			}
		}
	}
}

// KeysAndDirs is Keys with the directories.
func (h *HistoryComparison) KeysAndDirs(ctx context.Context, from string) iter.Seq2[ChangedKey, error] {
	return func(yield func(ChangedKey, error) bool) {
		for k, err := range h.eachKey(ctx, from) {
			if err == nil && !k.changed && !h.all {
				continue
			}
			if err == nil && !k.read {
				if k.New, _, err = h.newKeys.find(ctx, k.Key); err == nil && h.oldKeys != nil {
					k.Old, _, err = h.oldKeys.find(ctx, k.Key)
				}
			}
			if !yield(ChangedKey{k.Key, k.Old, k.New, k.Dangling, h}, err) || err != nil {
				return
			}
		}
	}
}

// VersionPair is what two states have under one suffix among a key's noncurrent versions.
type VersionPair struct {
	Suffix   string
	Old, New *Version // nil on a side that lacks it
}

// Shown yields the key's noncurrent versions that clients see in either state, newest first.
func (k ChangedKey) Shown(ctx context.Context) iter.Seq2[VersionPair, error] {
	if k.of.versioning == nil {
		return func(func(VersionPair, error) bool) {}
	}
	return k.pairs(func(r *keyReader, current *object.Inode) iter.Seq2[Version, error] {
		return r.shown(ctx, k.of.versioning, k.Key, current, "")
	})
}

// Stored is Shown with the hidden versions too, which are all in a target that has no versioning yet. It sets no IDs.
func (k ChangedKey) Stored(ctx context.Context) iter.Seq2[VersionPair, error] {
	return k.pairs(func(r *keyReader, _ *object.Inode) iter.Seq2[Version, error] { return r.stored(ctx, k.Key, "") })
}

func (k ChangedKey) pairs(read func(*keyReader, *object.Inode) iter.Seq2[Version, error]) iter.Seq2[VersionPair, error] {
	return func(yield func(VersionPair, error) bool) {
		if strings.HasSuffix(k.Key, "/") {
			return
		}
		olds := iter.Seq2[Version, error](func(func(Version, error) bool) {})
		if k.of.oldKeys != nil {
			olds = read(k.of.oldKeys, k.Old)
		}
		for p, err := range merge(olds, read(k.of.newKeys, k.New), func(v *Version) string { return v.Name }, func(v *Version) string { return v.Name }) {
			if !yield(VersionPair{p.name, p.a, p.b}, err) {
				return
			}
		}
	}
}

// merged is what two sorted sequences have under one name. One of them may be nil.
type merged[A, B any] struct {
	name string
	a    *A
	b    *B
}

// merge yields the elements of two sequences that are sorted by their names. It ends after an error.
func merge[A, B any](as iter.Seq2[A, error], bs iter.Seq2[B, error], nameOfA func(*A) string, nameOfB func(*B) string) iter.Seq2[merged[A, B], error] {
	return func(yield func(merged[A, B], error) bool) {
		nextA, stopA := iter.Pull2(as)
		defer stopA()
		nextB, stopB := iter.Pull2(bs)
		defer stopB()
		a, errA, moreA := nextA()
		b, errB, moreB := nextB()
		for moreA || moreB {
			var m merged[A, B]
			if errA != nil || errB != nil {
				yield(m, cmp.Or(errA, errB))
				return
			}
			if moreA && (!moreB || nameOfA(&a) <= nameOfB(&b)) {
				m.name, m.a = nameOfA(&a), new(a)
			}
			if moreB && (!moreA || nameOfB(&b) <= nameOfA(&a)) {
				m.name, m.b = nameOfB(&b), new(b)
			}
			if !yield(m, nil) {
				return
			}
			if m.a != nil {
				a, errA, moreA = nextA()
			}
			if m.b != nil {
				b, errB, moreB = nextB()
			}
		}
	}
}
