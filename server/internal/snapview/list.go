package snapview

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication"
)

// List returns a page of keys in byte order.
func (v *View) List(ctx context.Context, bucket string, o replication.ListOptions) (page replication.ListPage, err error) {
	if !v.Serves(bucket, o.Prefix) {
		return v.Node.List(ctx, bucket, o)
	}
	bases, err := v.bases(ctx, o.Prefix)
	if err != nil {
		return page, err
	}
	limit, last := cmp.Or(o.Limit, replication.DefaultListLimit), o.After
	for _, base := range bases {
		common := commonPrefix(base, o)
		if common != "" && common <= last || base < last && !strings.HasPrefix(last, base) {
			continue
		}
		if o.Limit = limit - len(page.Objects) - len(page.Prefixes); o.Limit == 0 {
			page.Next = last
			break
		}
		if common != "" {
			page.Prefixes, last = append(page.Prefixes, common), common
			continue
		}
		part, err := v.listIn(ctx, base, o)
		if err != nil {
			return page, staleIfMissing(err)
		}
		for _, obj := range part.Objects {
			obj.Key = base + obj.Key
			page.Objects, last = append(page.Objects, obj), max(last, obj.Key)
		}
		for _, p := range part.Prefixes {
			page.Prefixes, last = append(page.Prefixes, base+p), max(last, base+p)
		}
		if part.Next != "" {
			page.Next = base + part.Next
			break
		}
	}
	return page, nil
}

// bases returns, in order, the keys of the snapshots' roots that a prefix leads to or into.
func (v *View) bases(ctx context.Context, keyPrefix string) (bases []string, err error) {
	if name, _, inside := strings.Cut(keyPrefix[len(prefix):], "/"); inside {
		return []string{prefix + name + "/"}, nil
	}
	all, err := v.Snapshots(ctx, v.bucket)
	for _, s := range all {
		if base := prefix + s.Name + "/"; strings.HasPrefix(base, keyPrefix) {
			bases = append(bases, base)
		}
	}
	slices.Sort(bases)
	return bases, err
}

// commonPrefix returns the prefix that stands for all keys of a snapshot in a listing, or "".
func commonPrefix(base string, o replication.ListOptions) string {
	if rest, above := strings.CutPrefix(base, o.Prefix); above && o.Delimiter != "" {
		if before, _, found := strings.Cut(rest, o.Delimiter); found {
			return o.Prefix + before + o.Delimiter
		}
	}
	return ""
}

// listIn lists one snapshot. The options have virtual keys, and the page has the original ones.
func (v *View) listIn(ctx context.Context, base string, o replication.ListOptions) (replication.ListPage, error) {
	name, _ := split(base)
	t, err := v.tree(ctx, name)
	if err != nil {
		return replication.ListPage{}, err
	}
	for _, key := range []*string{&o.Prefix, &o.After} {
		var inside bool
		if *key, inside = strings.CutPrefix(*key, base); !inside {
			*key = ""
		}
	}
	return t.List(ctx, o)
}
