package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Write writes to a file at an offset. The data is durable and visible when it returns. It returns
// the new record, and the offset at which the data was written.
func (c *Client) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o WriteOptions) (*object.Inode, int64, error) {
	q := url.Values{"offset": {strconv.FormatInt(off, 10)}}
	if o.Append {
		q = url.Values{"append": {""}}
	}
	if o.Truncate {
		q.Set("truncate", "")
	}
	k := inodeCall("write", "PUT", ino, "/content", q)
	k.cumulative = o.Append
	if err := o.stamp(k, body); err != nil {
		return nil, 0, err
	}
	var out changeResponse
	err := c.doRecords(ctx, k, &out)
	n := out.Attr.Inode()
	return n, out.Offset, k.whole(err, n)
}

// Append writes at the end of the file.
func (c *Client) Append(ctx context.Context, ino object.InodeID, body io.Reader, o WriteOptions) (*object.Inode, int64, error) {
	o.Append = true
	return c.Write(ctx, ino, 0, body, o)
}

// Punch makes a hole of [off, off+length). The file's size is unchanged, unless grow is set: it
// then becomes at least off+length, and length may be 0.
func (c *Client) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	q := url.Values{"offset": {strconv.FormatInt(off, 10)}, "length": {strconv.FormatInt(length, 10)}}
	if grow {
		q.Set("grow", "")
	}
	return c.inode(ctx, inodeCall("punch", "DELETE", ino, "/content", q))
}

// CopyRange copies a range of src to dst by sharing its chunks, so no data is moved unless the
// target needs another encryption. It returns dst's new record and the number of bytes copied,
// which may be less than length.
func (c *Client) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error) {
	k, err := inodeCall("copy range", "POST", dst, "/copy", nil).withJSON(CopyRange{
		Source: ID(src), SourceOffset: srcOff, Offset: dstOff, Length: length})
	if err != nil {
		return nil, 0, err
	}
	k.slow = true
	k.inodes = append(k.inodes, src)
	var out changeResponse
	err = c.doJSON(ctx, k, &out)
	n := out.Attr.Inode()
	return n, out.Length, k.whole(err, n)
}

// Draft creates a draft of a regular file. A draft is an empty, nameless file that is written and
// read by its ID, and that does not affect the file until Publish. It expires after an hour without
// writes.
func (c *Client) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return c.inode(ctx, inodeCall("draft", "POST", ino, "/draft", nil))
}

// Publish applies a draft to its file, deletes the draft, and returns the file's new record. Where
// the draft has a hole, the file keeps its content. It fails with KindStale if the file was deleted
// or has no such draft.
func (c *Client) Publish(ctx context.Context, ino object.InodeID, p Publish) (*object.Inode, error) {
	k, err := inodeCall("publish", "POST", ino, "/publish", nil).withJSON(p)
	if err != nil {
		return nil, err
	}
	k.slow = true
	var out Inode
	k.consume = func(resp *http.Response) error {
		reportSteps(ctx, resp.Header)
		raw, err := readAnswer(resp)
		if err != nil {
			return err
		}
		return decodeAnswer(raw, &out)
	}
	_, err = c.do(ctx, k)
	return out.Inode, k.whole(err, out.Inode)
}

// whole is err, or that of an answer that says success and has no record: its caller counts on one.
func (k *call) whole(err error, n *object.Inode) error {
	if err == nil && n == nil {
		err = k.fail(object.Errorf(object.KindInternal, "the node's response has no record of the file; do client and node run the same release?"))
	}
	return err
}

// SetXattr sets an extended attribute. create acts as XATTR_CREATE and may cause KindExists;
// replace acts as XATTR_REPLACE and may cause KindNoAttr.
func (c *Client) SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error {
	q := url.Values{"name": {name}}
	if create {
		q.Set("create", "")
	}
	if replace {
		q.Set("replace", "")
	}
	k := inodeCall("set xattr", "PUT", ino, "/xattr", q)
	k.body = newBytes(value)
	return c.doJSON(ctx, k, nil)
}

// RemoveXattr removes an extended attribute, or fails with KindNoAttr.
func (c *Client) RemoveXattr(ctx context.Context, ino object.InodeID, name string) error {
	return c.doJSON(ctx, inodeCall("remove xattr", "DELETE", ino, "/xattr", url.Values{"name": {name}}), nil)
}

// Hold takes open-file references, which keep files alive after they are unlinked. Without inodes,
// it renews the session's references.
func (c *Client) Hold(ctx context.Context, inos []object.InodeID) error {
	return c.holdOrRelease(ctx, "hold", c.Session(), inos)
}

// Release drops open-file references.
func (c *Client) Release(ctx context.Context, inos []object.InodeID) error {
	return c.ReleaseOf(ctx, c.Session(), inos)
}

// ReleaseOf is Release for the references that this client has taken under an earlier session. The cluster
// would keep those for a day.
func (c *Client) ReleaseOf(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	return c.holdOrRelease(ctx, "release", session, inos)
}

func (c *Client) holdOrRelease(ctx context.Context, op string, session object.ClientID, inos []object.InodeID) error {
	in := HoldRequest{Session: session.String(), Inodes: make([]ID, len(inos)), Tickets: map[ID]Ticket{}}
	for i, ino := range inos {
		if in.Inodes[i] = ID(ino); op == "hold" && ticketOf(ctx, ino) != 0 {
			in.Tickets[ID(ino)] = ticketOf(ctx, ino)
		}
	}
	k, err := (&call{op: op, method: "POST", path: "/fs/" + op, mutation: true}).withJSON(in)
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// Accessed reports up to MaxAccesses reads, to update access times. An inode whose access time is
// no longer Access.Was is left unchanged.
func (c *Client) Accessed(ctx context.Context, reads []Access) error {
	k, err := (&call{op: "accessed", method: "POST", path: "/fs/accessed", mutation: true}).withJSON(AccessedRequest{reads})
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// StatFS returns the capacity of the cluster, limited by the quota of the inode's bucket. If ino is
// 0, no quota applies.
func (c *Client) StatFS(ctx context.Context, ino object.InodeID) (u Usage, err error) {
	k := &call{op: "statfs", method: "GET", path: "/fs/usage"}
	if ino != 0 {
		k.query, k.inodes = url.Values{"inode": {ino.String()}}, []object.InodeID{ino}
	}
	return u, c.doJSON(ctx, k, &u)
}

// Health checks whether an endpoint is ready to serve, without retrying. endpoint is an index into
// the list that NewClient was given.
func (c *Client) Health(ctx context.Context, endpoint int) error {
	_, err := c.HealthReport(ctx, endpoint)
	return err
}

// HealthReport is Health, and also returns what a ready node reports.
func (c *Client) HealthReport(ctx context.Context, endpoint int) (h Health, err error) {
	if endpoint < 0 || endpoint >= len(c.nodes.urls) {
		return h, object.Errorf(object.KindInvalid, "there is no endpoint %d; the client has %d", endpoint, len(c.nodes.urls))
	}
	err = c.ask(ctx, endpoint, &call{path: "/readyz", consume: func(resp *http.Response) error {
		b, err := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
		_ = json.Unmarshal(b, &h) // the status code alone says that the node is ready
		return brokeOff(err)
	}})
	return h, err
}

// probe asks one endpoint, once, for a path whose answer says nothing.
func (c *Client) probe(ctx context.Context, endpoint int, path string) error {
	return c.ask(ctx, endpoint, &call{path: path})
}

// ask is probe for a call that has its path set.
func (c *Client) ask(ctx context.Context, endpoint int, k *call) error {
	k.op, k.method, k.anyState = "health", "GET", true
	if k.consume == nil {
		k.consume = func(resp *http.Response) error {
			_, err := io.Copy(io.Discard, io.LimitReader(resp.Body, maxProblem))
			return brokeOff(err)
		}
	}
	if _, err := c.attempt(ctx, k, endpoint, &payload{}); err != nil {
		return k.fail(err)
	}
	return nil
}
