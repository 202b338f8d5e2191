package s3

import (
	"encoding/xml"
	"net/http"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// document is a configuration that a bucket has as a whole. It stands in an attribute of the bucket's root directory, and goes with it.
type document struct {
	attr        string
	contentType string
	most        int64 // bytes
	absent      code  // of a bucket that has none
	done        int   // the status of an answer to PUT
	// check reads one that a client sends, and returns what is kept of it.
	check func(x *call, raw []byte) ([]byte, error)
}

const (
	typeXML = "application/xml"
	spaceS3 = "http://s3.amazonaws.com/doc/2006-03-01/"
)

func (d document) get(x *call) error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	raw := b.Xattrs[d.attr]
	if len(raw) == 0 {
		return fail(d.absent, "")
	}
	return x.g.send(x.Context, http.StatusOK, d.contentType, raw)
}

func (d document) put(x *call) error {
	raw, err := x.text(d.most)
	if err != nil {
		return err
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	if raw, err = d.check(x, raw); err != nil {
		return err
	}
	if int64(len(raw)) > d.most { // it was written anew
		return fail(codeMaxMessage, "this document has up to %d bytes", d.most)
	}
	if err := x.node.SetXattr(x.ctx, b.Root, d.attr, raw, false, false); err != nil {
		return err
	}
	x.g.forget(x.bucket)
	return x.empty(d.done)
}

func (d document) remove(x *call) error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err == nil {
		err = x.node.RemoveXattr(x.ctx, b.Root, d.attr)
	}
	if err != nil && !object.IsKind(err, object.KindNoAttr) {
		return err
	}
	x.g.forget(x.bucket)
	return x.empty(http.StatusNoContent)
}

// unknown are the elements of a client's document that have no field: what is not understood is refused, never left out.
type unknown []struct{ XMLName xml.Name }

func (u unknown) refuse() error {
	if len(u) == 0 {
		return nil
	}
	return fail(codeMalformedXML, "the element %q is not known here: leave it out", u[0].XMLName.Local)
}

// open reads a document whose outermost element has the name want. name and rest are fields of out; the document is written with the
// namespace that it should have had.
func open(raw []byte, out any, name *xml.Name, want string, rest *unknown) error {
	if err := decode(raw, out); err != nil {
		return err
	}
	if name.Local != want {
		return fail(codeMalformedXML, "the document is a %q, and not a %s", name.Local, want)
	}
	name.Space = spaceS3
	return rest.refuse()
}
