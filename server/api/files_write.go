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

// Write changes bytes in place, durable and visible when it returns. It
// returns the new record and where the bytes went.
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
	err := c.doJSON(ctx, k, &out)
	n := out.Attr.Inode()
	return n, out.Offset, k.whole(err, n)
}

// Append writes at the end of the file.
func (c *Client) Append(ctx context.Context, ino object.InodeID, body io.Reader, o WriteOptions) (*object.Inode, int64, error) {
	o.Append = true
	return c.Write(ctx, ino, 0, body, o)
}

// Punch makes a hole of [off, off+length). The size stays, or with grow becomes at
// least off+length; then the hole may be empty.
func (c *Client) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	q := url.Values{"offset": {strconv.FormatInt(off, 10)}, "length": {strconv.FormatInt(length, 10)}}
	if grow {
		q.Set("grow", "")
	}
	return c.inode(ctx, inodeCall("punch", "DELETE", ino, "/content", q))
}

// CopyRange shares bytes of src with dst and moves no data. It returns dst's
// new record and how many bytes were copied.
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

// Draft makes a draft of a regular file: an empty file without a name, to be written and read by its number, of which the file
// shows nothing until Publish. One that is not written for an hour is gone. KindVersion, KindNotSupported: a node is of a release without drafts.
func (c *Client) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return c.inode(ctx, inodeCall("draft", "POST", ino, "/draft", nil))
}

// Publish lays what a draft holds over its file, which stays as it is where the draft has a hole, ends the draft, and returns the
// file's new record. KindStale: the file is gone, or has no such draft.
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

// SetXattr sets an extended attribute; create and replace as XATTR_CREATE
// (KindExists) and XATTR_REPLACE (KindNoAttr).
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

// RemoveXattr removes one; KindNoAttr when there is none.
func (c *Client) RemoveXattr(ctx context.Context, ino object.InodeID, name string) error {
	return c.doJSON(ctx, inodeCall("remove xattr", "DELETE", ino, "/xattr", url.Values{"name": {name}}), nil)
}

// Hold keeps unlinked files alive while this client's session has them open;
// with no inode it renews the session.
func (c *Client) Hold(ctx context.Context, inos []object.InodeID) error {
	return c.holdOrRelease(ctx, "hold", inos)
}

// Release ends holds.
func (c *Client) Release(ctx context.Context, inos []object.InodeID) error {
	return c.holdOrRelease(ctx, "release", inos)
}

func (c *Client) holdOrRelease(ctx context.Context, op string, inos []object.InodeID) error {
	in := HoldRequest{Session: c.session.Load().id, Inodes: make([]ID, len(inos)), Tickets: map[ID]Ticket{}}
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

// Accessed tells of up to MaxAccesses reads. An inode with another atime by now keeps it.
func (c *Client) Accessed(ctx context.Context, reads []Access) error {
	k, err := (&call{op: "accessed", method: "POST", path: "/fs/accessed", mutation: true}).withJSON(AccessedRequest{reads})
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// StatFS tells the capacity of the cluster, as the bucket of an inode has it: no more than its quota. 0: of none.
func (c *Client) StatFS(ctx context.Context, ino object.InodeID) (u Usage, err error) {
	k := &call{op: "statfs", method: "GET", path: "/fs/usage"}
	if ino != 0 {
		k.query, k.inodes = url.Values{"inode": {ino.String()}}, []object.InodeID{ino}
	}
	return u, c.doJSON(ctx, k, &u)
}

// Health asks one endpoint, by its place in NewClient's list, whether it is
// ready to serve; it asks once.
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
