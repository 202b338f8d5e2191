package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	headerLockMode  = "X-Amz-Object-Lock-Mode"
	headerLockUntil = "X-Amz-Object-Lock-Retain-Until-Date"
	headerLegalHold = "X-Amz-Object-Lock-Legal-Hold"

	governance, compliance = "GOVERNANCE", "COMPLIANCE"

	maxRetainDays, maxRetainYears = 36500, 100
)

func lockMode(name string) (object.RetentionMode, bool) {
	switch name {
	case governance:
		return object.Governance, true
	case compliance:
		return object.Compliance, true
	}
	return object.NoRetention, false
}

func modeName(m object.RetentionMode) string {
	switch m {
	case object.Governance:
		return governance
	case object.Compliance:
		return compliance
	}
	return ""
}

// lockOf is the lock that the headers of a request give an object to be, or nil.
func (x *call) lockOf(h http.Header) (*object.Retention, error) {
	mode, until, hold := h.Get(headerLockMode), h.Get(headerLockUntil), h.Get(headerLegalHold)
	if mode+until+hold == "" {
		return nil, nil
	}
	l := &object.Retention{Hold: hold == "ON"}
	if hold != "" && hold != "ON" && hold != "OFF" {
		return nil, argument(strings.ToLower(headerLegalHold), hold, "Legal Hold must be either of 'ON' or 'OFF'")
	}
	if mode+until != "" {
		const both = "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied."
		var known bool
		switch l.Mode, known = lockMode(mode); {
		case until == "":
			return nil, argument(strings.ToLower(headerLockUntil), "", both)
		case mode == "":
			return nil, argument(strings.ToLower(headerLockMode), "", both)
		case !known:
			return nil, argument(strings.ToLower(headerLockMode), mode, "Unknown wormMode directive.")
		}
		at, err := time.Parse(time.RFC3339, until)
		if err != nil {
			return nil, argument(strings.ToLower(headerLockUntil), until, "The retain until date must be provided in ISO 8601 format")
		}
		if l.Until, err = future(at, x.node.ReadClock().Earliest); err != nil {
			return nil, err
		}
	}
	if err := x.lockable("ObjectLockConfiguration"); err != nil {
		return nil, err
	}
	return l, x.refuseDirectoryLock(l, &l.Hold)
}

// refuseDirectoryLock refuses to lock a key that ends in "/": it has no versions that a lock could keep.
func (x *call) refuseDirectoryLock(retain *object.Retention, hold *bool) error {
	locks := retain != nil && retain.Mode != object.NoRetention || hold != nil && *hold
	if locks && strings.HasSuffix(x.key, "/") {
		return fail(codeNotImplemented, "a directory cannot be locked: lock the objects in it")
	}
	return nil
}

// future refuses a time that is over by now, the date by which locks end.
func future(at time.Time, now time.Time) (int64, error) {
	if !at.After(now) {
		return 0, argument(strings.ToLower(headerLockUntil), at.Format(time.RFC3339), "The retain until date must be in the future!")
	}
	if at.Year() > 2200 { // nanoseconds since 1970 end in 2262
		return 0, argument(strings.ToLower(headerLockUntil), at.Format(time.RFC3339), "The retain until date is too far in the future")
	}
	return at.UnixNano(), nil
}

// lockable refuses a bucket whose objects cannot be locked. S3 has two names for what it lacks.
func (x *call) lockable(what string) error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	if locks, _ := x.node.LocksOf(b.Root); !locks {
		return fail(codeInvalidRequest, "Bucket is missing %s", what)
	}
	return nil
}

// describeLock sets the headers that tell about an object's lock.
func (x objectCall) describeLock(l *object.Retention) {
	if l == nil {
		return
	}
	if l.Mode != object.NoRetention {
		x.set(headerLockMode, modeName(l.Mode))
		x.set(headerLockUntil, stamp(l.Until))
	}
	if l.Hold {
		x.set(headerLegalHold, "ON")
	}
}

// bypass is the context of a request that may end locks of governance, where it asks for that.
func (x *call) bypass(key string) (context.Context, error) {
	if !strings.EqualFold(x.header("X-Amz-Bypass-Governance-Retention"), "true") {
		return x.ctx, nil
	}
	if err := x.permit(auth.Own, "s3:BypassGovernanceRetention", x.bucket, key); err != nil {
		return nil, err
	}
	return replication.WithBypass(x.ctx), nil
}

type lockConfiguration struct {
	XMLName xml.Name
	Enabled string    `xml:"ObjectLockEnabled"`
	Rule    *lockRule `xml:",omitempty"`
}

type lockRule struct {
	Default struct {
		Mode  string `xml:",omitempty"`
		Days  *int32 `xml:",omitempty"`
		Years *int32 `xml:",omitempty"`
	} `xml:"DefaultRetention"`
}

func (x metadataCall) getLocks() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	locks, r := x.node.LocksOf(b.Root)
	if !locks {
		return fail(codeNoObjectLock, "")
	}
	out := lockConfiguration{XMLName: xml.Name{Space: spaceS3, Local: "ObjectLockConfiguration"}, Enabled: enabled}
	if r.Mode != object.NoRetention {
		out.Rule = &lockRule{}
		out.Rule.Default.Mode = modeName(r.Mode)
		if r.Days > 0 {
			out.Rule.Default.Days = &r.Days
		} else {
			out.Rule.Default.Years = &r.Years
		}
	}
	return x.xml(out)
}

func (x metadataCall) putLocks() error {
	raw, err := x.text(maxXML)
	if err != nil {
		return err
	}
	if len(raw) == 0 {
		return fail(codeMissingBody, "")
	}
	var in lockConfiguration
	if err := decode(raw, "ObjectLockConfiguration", &in); err != nil {
		return err
	}
	r, err := in.retention()
	if err != nil {
		return err
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	if enabled, _ := x.node.VersioningOf(b.Root); !enabled {
		return fail(codeInvalidBucketState, "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration")
	}
	if err := x.node.SetLocks(x.ctx, x.bucket, r); err != nil {
		return err
	}
	return x.empty(http.StatusOK)
}

func (c *lockConfiguration) retention() (r replication.Retention, err error) {
	if c.Enabled != enabled {
		return r, fail(codeMalformedXML, "ObjectLockEnabled must be Enabled: Object Lock cannot be disabled")
	}
	if c.Rule == nil {
		return r, nil
	}
	d, known := &c.Rule.Default, false
	if r.Mode, known = lockMode(d.Mode); !known || (d.Days == nil) == (d.Years == nil) {
		return r, fail(codeMalformedXML, "a DefaultRetention must have a Mode, %s or %s, and either Days or Years", governance, compliance)
	}
	name, value, most := "Days", d.Days, int32(maxRetainDays)
	if d.Years != nil {
		name, value, most = "Years", d.Years, maxRetainYears
	}
	switch {
	case *value < 1:
		return r, argument(name, strconv.Itoa(int(*value)), "Default retention period must be a positive integer value.")
	case *value > most:
		return r, argument(name, strconv.Itoa(int(*value)), "Default retention period too large.")
	case d.Days != nil:
		r.Days = *d.Days
	default:
		r.Years = *d.Years
	}
	return r, nil
}

type retention struct {
	XMLName xml.Name
	Mode    string
	Until   *time.Time `xml:"RetainUntilDate"`
}

type legalHold struct {
	XMLName xml.Name
	Status  string
}

// locked is the version that a request about its lock names.
func (x metadataCall) locked() (*object.Inode, error) {
	if x.query.Get("versionId") == "" {
		x.query.Del("versionId") // here an empty one is none
	}
	n, err := x.look()
	if err != nil {
		return nil, err
	}
	return n, x.lockable("Object Lock Configuration")
}

func (x metadataCall) getRetention() error {
	n, err := x.locked()
	if err != nil {
		return err
	}
	if n.Retain == nil || n.Retain.Mode == object.NoRetention {
		return fail(codeNoRetention, "")
	}
	return x.xml(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ Retention"`
		Mode    string
		Until   string `xml:"RetainUntilDate"`
	}{Mode: modeName(n.Retain.Mode), Until: stamp(n.Retain.Until)})
}

func (x metadataCall) putRetention() error {
	if _, err := x.node.Bucket(x.ctx, x.bucket); err != nil {
		return err
	}
	raw, err := x.text(maxXML)
	if err != nil {
		return err
	}
	var in retention
	if err := decode(raw, "Retention", &in); err != nil {
		return err
	}
	next := &object.Retention{}
	if in.Mode != "" || in.Until != nil { // neither: it is to end
		var known bool
		if next.Mode, known = lockMode(in.Mode); !known || in.Until == nil {
			return fail(codeMalformedXML, "a Retention must have a Mode, %s or %s, and a RetainUntilDate", governance, compliance)
		}
		if next.Until, err = future(*in.Until, x.node.ReadClock().Earliest); err != nil {
			return err
		}
	}
	return x.relock(next, nil)
}

func (x metadataCall) getLegalHold() error {
	n, err := x.locked()
	if err != nil {
		return err
	}
	if n.Retain == nil {
		return fail(codeNoRetention, "")
	}
	status := "OFF"
	if n.Retain.Hold {
		status = "ON"
	}
	return x.xml(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ LegalHold"`
		Status  string
	}{Status: status})
}

func (x metadataCall) putLegalHold() error {
	if _, err := x.node.Bucket(x.ctx, x.bucket); err != nil {
		return err
	}
	raw, err := x.text(maxXML)
	if err != nil {
		return err
	}
	var in legalHold
	if err := decode(raw, "LegalHold", &in); err != nil {
		return err
	}
	if in.Status != "ON" && in.Status != "OFF" {
		return fail(codeMalformedXML, "the Status of a LegalHold must be ON or OFF")
	}
	on := in.Status == "ON"
	return x.relock(nil, &on)
}

func (x metadataCall) relock(retain *object.Retention, hold *bool) error {
	n, err := x.locked()
	if err != nil {
		return err
	}
	if err := x.refuseDirectoryLock(retain, hold); err != nil {
		return err
	}
	ctx, err := x.bypass(x.key)
	if err != nil {
		return err
	}
	version := cmp.Or(x.query.Get("versionId"), x.node.VersionOf(ctx, x.bucket, n))
	if err := x.node.RelockVersion(ctx, x.bucket, x.key, version, retain, hold); err != nil {
		return lockedError(err)
	}
	return x.empty(http.StatusOK)
}

// lockedError is what S3 says where a lock forbids something.
func lockedError(err error) error {
	if object.IsKind(err, object.KindPermission) {
		return fail(codeAccessDenied, "Access Denied because object protected by object lock.")
	}
	return err
}
