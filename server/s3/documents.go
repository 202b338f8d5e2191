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
		return fail(codeMaxMessage, "this document can have at most %d bytes", d.most)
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

// decodeStored is decode for a document that is stored and sent back, which needs S3's namespace.
// name is the XMLName field of out.
func decodeStored(raw []byte, root string, out any, name *xml.Name) error {
	err := decode(raw, root, out)
	name.Space = spaceS3
	return err
}
