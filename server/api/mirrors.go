package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Remote is another cluster that buckets can be mirrored to.
type Remote struct {
	Name      string   `json:"name"`
	Endpoints []string `json:"endpoints"`
	// A node of 0.5.0 sets neither of these.
	HasCredentials bool `json:"has_credentials,omitempty"`
	HasCA          bool `json:"has_ca,omitempty"`
}

// RemoteList is the response to GET /cluster/remotes.
type RemoteList struct {
	Remotes []Remote `json:"remotes"`
}

// NewRemote is the body of PUT /cluster/remotes/NAME. No response has the credentials.
type NewRemote struct {
	Endpoints []string `json:"endpoints"`
	AccessKey string   `json:"access_key,omitempty"`
	SecretKey string   `json:"secret_key,omitempty"`
	CA        string   `json:"ca,omitempty"` // certificates in PEM; "" for the system's
}

// MirrorSettings is the body of PUT /buckets/BUCKET/mirror.
type MirrorSettings struct {
	Remote       string  `json:"remote,omitempty"`
	RemoteBucket string  `json:"remote_bucket,omitempty"`
	EverySeconds float64 `json:"every_seconds"`
	Rate         int64   `json:"rate,omitempty"` // bytes per second, after compression; 0: no limit
	// AllowUnencrypted lets encrypted data travel without TLS, and into a bucket that does not encrypt.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
	// History makes the mirror carry versions, delete markers, locks and SSE-C objects, for good. A new mirror
	// does so unless NoHistory is set.
	History   bool `json:"history,omitempty"`
	NoHistory bool `json:"no_history,omitempty"`
}

// MirrorLimits is the body of PATCH /buckets/BUCKET/mirror.
type MirrorLimits struct {
	// MaxRetentionDays is how far ahead a source may lock a version in its target. 0 is the default.
	MaxRetentionDays int32 `json:"max_retention_days,omitempty"`
}

// MirrorState says what a bucket does in a mirror.
type MirrorState string

// The states. A bucket is writable only while it is sending or promoted.
const (
	MirrorSending   MirrorState = "sending"
	MirrorDemoting  MirrorState = "demoting"  // a source sends the rest
	MirrorAttaching MirrorState = "attaching" // an empty bucket becomes a target
	MirrorReceiving MirrorState = "receiving"
	MirrorReverting MirrorState = "reverting" // a target returns to its last complete point
	MirrorPromoting MirrorState = "promoting"
	MirrorPromoted  MirrorState = "promoted"
)

// Mirror describes one side of a mirror. Only a source has a remote and SentBytes.
type Mirror struct {
	Bucket string      `json:"bucket"`
	State  MirrorState `json:"state"`
	MirrorSettings
	MirrorLimits // of a target
	// HasHistory says that the last complete point has carried it.
	HasHistory bool `json:"has_history,omitempty"`
	// Snapshot has the last complete point on this side. It is "" during the first copy.
	Snapshot     string `json:"snapshot,omitempty"`
	Transferring bool   `json:"transferring,omitempty"`
	// LagSeconds is the time since the source was as the target shows it. Behind says that this is more
	// than two intervals and half a minute.
	LagSeconds float64 `json:"lag_seconds"`
	Behind     bool    `json:"behind,omitempty"`
	// SourceDemoted says that a target has everything, and waits to be promoted. Its lag grows meanwhile.
	SourceDemoted bool      `json:"source_demoted,omitempty"`
	LastSuccess   time.Time `json:"last_success,omitzero"`
	LastError     string    `json:"last_error,omitempty"`
	LastErrorAt   time.Time `json:"last_error_at,omitzero"`
	Failing       bool      `json:"failing,omitempty"` // nothing has succeeded since LastError
	// SentBytes counts the present or the last round, after compression.
	SentBytes int64         `json:"sent_bytes,omitempty"`
	LeftOut   MirrorLeftOut `json:"left_out,omitzero"`
	// Saved is the snapshot with the changes that a demoted source had not sent.
	Saved string `json:"saved,omitempty"`
	// CustomerKeySnapshot is the latest snapshot that keeps SSE-C objects of this site, which a point from
	// the other site has displaced.
	CustomerKeySnapshot string `json:"customer_key_snapshot,omitempty"`
	// OfSite says that it is a part of the mirror of all buckets. Its target then has the Origin, which
	// identifies the source's cluster and bucket, and the counts of what stays at the source.
	OfSite   bool           `json:"of_site,omitempty"`
	Origin   string         `json:"origin,omitempty"`
	AtSource MirrorAtSource `json:"at_source,omitzero"`
	// SourceGone says that its source was deleted or excluded. Its lag grows until its mirror is removed.
	SourceGone bool `json:"source_gone,omitempty"`
	// SourceBucket is the name of a site's target at the other site. It is "" for one that has the
	// site's terms written into its settings, as before 0.5.0.
	SourceBucket string `json:"source_bucket,omitempty"`
	// Deleted says that the other site has deleted that bucket, and that this one stays until an
	// administrator deletes it too.
	Deleted bool `json:"deleted,omitempty"`
}

// MirrorDemotion is the response to GET /buckets/BUCKET/mirror/demotion. It says what a demotion would do.
type MirrorDemotion struct {
	// RollsBack says that the bucket would return to the last point that both sites have, because it or its
	// target has been promoted.
	RollsBack bool `json:"rolls_back"`
	// TargetError is why the target could not be asked. The bucket is rolled back if it turns out promoted.
	TargetError string `json:"target_error,omitempty"`
	// Unsent, with either of those, says that a rollback would move changes out of the bucket, into a snapshot.
	Unsent bool `json:"unsent"`
}

// MirrorLeftOut counts what this side had when it last sent a point, and a mirror does not send.
type MirrorLeftOut struct {
	CustomerKeyObjects int64 `json:"customer_key_objects"` // SSE-C
	NoncurrentVersions int64 `json:"noncurrent_versions"`
}

// MirrorAtSource counts what a target's last complete point has only at its source.
type MirrorAtSource struct {
	MirrorLeftOut
	// RetainedObjects have arrived without their retention or legal hold.
	RetainedObjects int64 `json:"retained_objects"`
}

// MirrorList is the response to GET /cluster/mirrors.
type MirrorList struct {
	Mirrors []Mirror `json:"mirrors"`
}

// MirrorCheck is a line of the response to a verification. The last one has Done or Error.
type MirrorCheck struct {
	Snapshot    string `json:"snapshot,omitempty"` // the source's, which is being compared
	Files       int64  `json:"files"`              // and directories
	Bytes       int64  `json:"bytes"`
	Differences int64  `json:"differences"`
	// Next is the key from which another verification can continue. All differences before it were reported.
	Next Name `json:"next,omitempty"`
	// Difference is set in one line for each.
	Difference *MirrorDifference `json:"difference,omitempty"`
	Done       bool              `json:"done,omitempty"`
	Error      *Problem          `json:"error,omitempty"`
}

// MirrorDifference is a key under which the two sides of a mirror differ.
type MirrorDifference struct {
	Key     Name   `json:"key"`
	Problem string `json:"problem"`
}

func remoteCall(op, method, name string) (*call, error) {
	k := &call{op: op, method: method, path: "/cluster/remotes/" + url.PathEscape(name), mutation: true, slow: true}
	if name == "" || name == "." || name == ".." {
		return nil, k.fail(object.Errorf(object.KindInvalid, "%q is not a remote's name", name))
	}
	return k, nil
}

// SetRemote adds a remote, or replaces the one with that name. The cluster first checks that it answers,
// and accepts the credentials.
func (c *Client) SetRemote(ctx context.Context, name string, r NewRemote) error {
	k, err := remoteCall("add remote", "PUT", name)
	if err == nil {
		k, err = k.withJSON(r)
	}
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// RemoveRemote removes a remote that no mirror uses.
func (c *Client) RemoveRemote(ctx context.Context, name string) error {
	k, err := remoteCall("remove remote", "DELETE", name)
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// Remotes lists the remotes by name.
func (c *Client) Remotes(ctx context.Context) ([]Remote, error) {
	var list RemoteList
	err := c.doJSON(ctx, &call{op: "list remotes", method: "GET", path: "/cluster/remotes"}, &list)
	return list.Remotes, err
}

// Mirrors describes the mirrors of all buckets.
func (c *Client) Mirrors(ctx context.Context) ([]Mirror, error) {
	var list MirrorList
	err := c.doJSON(ctx, &call{op: "list mirrors", method: "GET", path: "/cluster/mirrors"}, &list)
	return list.Mirrors, err
}

// mirrorCall is a call about a bucket's mirror. Each may be repeated, so none has a token.
func mirrorCall(op, method, bucket, sub string) *call {
	return &call{op: op, bucket: bucket, method: method, path: "/buckets/" + EscapeKey(bucket) + "/mirror" + sub}
}

// Mirror describes a bucket's mirror, or fails with KindNotFound.
func (c *Client) Mirror(ctx context.Context, bucket string) (m Mirror, err error) {
	err = c.doJSON(ctx, mirrorCall("mirror status", "GET", bucket, ""), &m)
	return m, err
}

// SetMirror makes a bucket the source of a mirror, or changes the settings of the one that it has. The
// target must be empty, or a demoted source of this bucket.
func (c *Client) SetMirror(ctx context.Context, bucket string, s MirrorSettings) (m Mirror, err error) {
	k, err := mirrorCall("add mirror", "PUT", bucket, "").withJSON(s)
	if err != nil {
		return m, err
	}
	k.slow = true
	err = c.doJSON(ctx, k, &m)
	return m, err
}

// LimitMirror bounds what a source may impose on a bucket while that is its target. It needs an administrator.
func (c *Client) LimitMirror(ctx context.Context, bucket string, l MirrorLimits) (m Mirror, err error) {
	k, err := mirrorCall("limit mirror", "PATCH", bucket, "").withJSON(l)
	if err != nil {
		return m, err
	}
	err = c.doJSON(ctx, k, &m)
	return m, err
}

// RemoveMirror ends a bucket's part in a mirror. A target is promoted first, and Mirror describes it until
// then.
func (c *Client) RemoveMirror(ctx context.Context, bucket string) error {
	return c.doJSON(ctx, mirrorCall("remove mirror", "DELETE", bucket, ""), nil)
}

// PromoteMirror begins to make a target writable. That is complete when its state is MirrorPromoted, or
// MirrorSending if it has called off a switch.
func (c *Client) PromoteMirror(ctx context.Context, bucket string) (m Mirror, err error) {
	err = c.doJSON(ctx, mirrorCall("promote mirror", "POST", bucket, "/promote"), &m)
	return m, err
}

// DemoteMirror begins to make a source a target. That is complete when its state is MirrorReceiving.
func (c *Client) DemoteMirror(ctx context.Context, bucket string) (m Mirror, err error) {
	err = c.doJSON(ctx, mirrorCall("demote mirror", "POST", bucket, "/demote"), &m)
	return m, err
}

// PreviewMirrorDemotion says what DemoteMirror would do now, and changes nothing.
func (c *Client) PreviewMirrorDemotion(ctx context.Context, bucket string) (d MirrorDemotion, err error) {
	k := mirrorCall("demote mirror", "GET", bucket, "/demotion")
	k.slow = true
	err = c.doJSON(ctx, k, &d)
	return d, err
}

// VerifyMirror compares a source's last complete point with its target's, by reading both. It calls each,
// if set, with every line but the last, which it returns. Differences are no error.
func (c *Client) VerifyMirror(ctx context.Context, bucket string, each func(MirrorCheck) error) (last MirrorCheck, err error) {
	return c.VerifyMirrorFrom(ctx, bucket, "", each)
}

// VerifyMirrorFrom is VerifyMirror for the keys from one on. After an error, the line that it returns has
// the key from which to continue, if there is one.
func (c *Client) VerifyMirrorFrom(ctx context.Context, bucket, from string, each func(MirrorCheck) error) (last MirrorCheck, err error) {
	k := mirrorCall("verify mirror", "POST", bucket, "/verify")
	if from != "" {
		k.query = url.Values{"from": {from}}
	}
	resp, err := c.do(ctx, k)
	if err != nil {
		return last, err
	}
	defer resp.Body.Close()
	for lines := json.NewDecoder(resp.Body); ; {
		var line MirrorCheck
		if err := lines.Decode(&line); err == io.EOF {
			return last, k.fail(brokeOff(io.ErrUnexpectedEOF))
		} else if err != nil {
			return last, k.fail(ended(ctx, brokeOff(err)))
		}
		switch last = line; {
		case line.Error != nil:
			return last, k.fail(&object.Error{Kind: object.ParseKind(line.Error.Kind), Err: line.Error})
		case line.Done:
			return last, nil
		case each != nil:
			if err := each(line); err != nil {
				return last, err
			}
		}
	}
}

// SendMirrorMessage is how a source's cluster talks to its target, and of no use to other programs. Unless
// repeatable is set, it makes only one attempt.
func (c *Client) SendMirrorMessage(ctx context.Context, bucket string, message []byte, repeatable bool) (answer []byte, err error) {
	k := mirrorCall("mirror", "POST", bucket, "/messages")
	k.once = !repeatable
	return c.exchange(ctx, k, message)
}

// exchange sends a message of a mirror, and returns the answer.
func (c *Client) exchange(ctx context.Context, k *call, message []byte) ([]byte, error) {
	k.body = newBytes(message)
	k.set("Content-Type", "application/octet-stream")
	return c.doBytes(ctx, k)
}

// doBytes makes a call, and returns the body of its response.
func (c *Client) doBytes(ctx context.Context, k *call) (answer []byte, err error) {
	k.consume = func(resp *http.Response) (err error) {
		answer, err = readAnswer(resp)
		return err
	}
	_, err = c.do(ctx, k)
	return answer, err
}
