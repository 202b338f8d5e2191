package bucketsettings

import (
	"context"
	"fmt"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// row is a Setting whose value is a T. It needs Facts, a field, one of load and decode, and one of send
// and encode. The other columns are optional.
type row[T any] struct {
	Facts
	field func(*Bucket) *T

	// A Command needs these.
	parse  func(word string) (T, error)
	format func(T) string

	validate func(*T) error
	secrets  func(*T) map[string]*string
	// review amends the plain difference between two values.
	review func(old, wanted T, d *Difference)
	// merge amends the value that Takeover has chosen, given the other one.
	merge func(chosen, other T) T

	// keep is Setting.Keep for two values that are set. Every value that has parts needs it (omitted.go).
	keep func(old T, wanted *T) (kept []string, err error)

	// narrow returns the old value without what the wanted one takes away.
	narrow func(old, wanted T) T
	addTo  func(*api.BucketChange, T)

	load func(Stored) T
	send func(c *api.Client, ctx context.Context, bucket string, value T) (api.Bucket, error)
	// These convert an Attribute that is set.
	decode func(raw []byte, root object.InodeID) T
	encode func(value T, root object.InodeID) []byte

	public description[T]
	patch  patch
}

// description converts a value to and from its field in an api.Bucket.
type description[T any] struct {
	get func(*api.Bucket) T
	set func(*api.Bucket, T)
}

// describedBy is the description of a field that has the value's own type.
func describedBy[T any](field func(*api.Bucket) *T) description[T] {
	return description[T]{func(d *api.Bucket) T { return *field(d) }, func(d *api.Bucket, value T) { *field(d) = value }}
}

// patch is the node's side of a PatchField.
type patch struct {
	given func(api.BucketChange) bool
	store func(context.Context, Node, string, api.BucketChange) error
}

func patchedBy[P any](field func(api.BucketChange) *P, store func(Node, context.Context, string, P) error) patch {
	return patch{
		given: func(in api.BucketChange) bool { return field(in) != nil },
		store: func(ctx context.Context, n Node, bucket string, in api.BucketChange) error {
			return store(n, ctx, bucket, *field(in))
		},
	}
}

func (r *row[T]) About() Facts { return r.Facts }

func (r *row[T]) Parse(b *Bucket, word string) (err error) {
	*r.field(b), err = r.parse(word)
	return err
}

func (r *row[T]) Format(b Bucket) string { return r.format(*r.field(&b)) }

func (r *row[T]) Validate(b *Bucket) error {
	if r.validate == nil || isEmpty(*r.field(b)) {
		return nil
	}
	return r.validate(r.field(b))
}

func (r *row[T]) Secrets(b *Bucket) map[string]*string {
	if r.secrets == nil {
		return nil
	}
	return r.secrets(r.field(b))
}

func (r *row[T]) Compare(old, wanted Bucket) (d Difference) {
	for name, secret := range r.Secrets(&wanted) {
		if *secret == configtext.Hidden {
			d.Obstacle = configtext.LacksSecret
		}
		configtext.Hide(r.Secrets(&old)[name], secret)
	}
	d.Old, d.New = configtext.Show(*r.field(&old)), configtext.Show(*r.field(&wanted))
	if r.review != nil {
		r.review(*r.field(&old), *r.field(&wanted), &d)
	}
	return d
}

func (r *row[T]) Keep(wanted *Bucket, old Bucket) (kept []string, err error) {
	if r.keep == nil || isEmpty(*r.field(&old)) || isEmpty(*r.field(wanted)) {
		return nil, nil
	}
	return r.keep(*r.field(&old), r.field(wanted))
}

func (r *row[T]) Narrow(wanted *Bucket, old Bucket) (takes bool) {
	narrowed := *r.field(&old)
	if r.narrow != nil {
		narrowed = r.narrow(narrowed, *r.field(wanted))
	}
	*r.field(wanted) = narrowed
	return !equal(narrowed, *r.field(&old))
}

func (r *row[T]) AddTo(change *api.BucketChange, b Bucket) {
	if r.addTo != nil {
		r.addTo(change, *r.field(&b))
	}
}

func (r *row[T]) Write(ctx context.Context, c *api.Client, bucket string, b Bucket) (api.Bucket, error) {
	value := *r.field(&b)
	if r.send != nil {
		return r.send(c, ctx, bucket, value)
	}
	return api.Bucket{}, setAttribute(ctx, c, bucket, r.Attribute, func(root object.InodeID) []byte {
		if isEmpty(value) {
			return nil
		}
		return r.encode(value, root)
	})
}

func (r *row[T]) TakeOver(theirs *Bucket, own Bucket) (report bool) {
	chosen, other := *r.field(&own), *r.field(theirs)
	if r.Takeover == TakeTheirs || r.Takeover == TakeTheirsOff {
		chosen, other = other, chosen
	}
	report = r.Takeover == KeepOwnAndReport && !equal(chosen, other)
	if r.merge != nil {
		chosen = r.merge(chosen, other)
	}
	*r.field(theirs) = chosen
	return report
}

func (r *row[T]) InPatch(in api.BucketChange) bool { return r.PatchField != "" && r.patch.given(in) }

func (r *row[T]) Patch(ctx context.Context, n Node, bucket string, in api.BucketChange) error {
	return r.patch.store(ctx, n, bucket, in)
}

func (r *row[T]) read(s Stored, into *Bucket) {
	if r.load != nil {
		*r.field(into) = r.load(s)
	} else if raw := s.Xattrs[r.Attribute]; len(raw) > 0 {
		*r.field(into) = r.decode(raw, s.Root)
	}
}

func (r *row[T]) describe(s Stored, into *api.Bucket) {
	if r.public.set != nil {
		r.public.set(into, r.load(s))
	}
}

func (r *row[T]) fromDescription(d api.Bucket, into *Bucket) {
	if r.public.get != nil {
		*r.field(into) = r.public.get(&d)
	}
}

func isEmpty[T any](value T) bool { return configtext.Show(value) == "" }
func equal[T any](a, b T) bool    { return configtext.Show(a) == configtext.Show(b) }

func (d *Difference) warnIf(condition bool, warning string) {
	if condition {
		d.Warning = warning
	}
}

const switchWords = "on|off"

func parseSwitch(word string) (bool, error) {
	if word != "on" && word != "off" {
		return false, fmt.Errorf("%q is neither on nor off", word)
	}
	return word == "on", nil
}

func formatSwitch(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func invalid(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, format, args...)
}
