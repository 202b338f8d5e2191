package s3

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// refusedOperations are the SDK's operations that answer NotImplemented.
const refusedOperations = `CreateBucketMetadataConfiguration CreateBucketMetadataTableConfiguration CreateSession
	DeleteBucketMetadataConfiguration DeleteBucketMetadataTableConfiguration DeleteObjectAnnotation GetBucketDefaultStorageClass
	GetBucketMetadataConfiguration GetBucketMetadataTableConfiguration GetObjectAnnotation GetObjectTorrent GetPart
	ListDirectoryBuckets ListObjectAnnotations PutBucketAbac PutBucketAnalyticsConfiguration PutBucketDefaultStorageClass
	PutBucketIntelligentTieringConfiguration PutBucketInventoryConfiguration PutBucketMetricsConfiguration PutBucketReplication
	PutBucketWebsite PutObjectAnnotation RenameObject SelectObjectContent UpdateBucketMetadataAnnotationTableConfiguration
	UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration UpdateObjectEncryption
	WriteGetObjectResponse`

// refusedMembers are the input members of served operations that answer NotImplemented, by the end
// of their path.
const refusedMembers = `.MFA .WriteOffsetBytes .SSEKMSKeyId .SSEKMSEncryptionContext .BucketNamespace
	.ObjectLockEventHold .ObjectLockEventHoldDurationDays .ObjectLockEventHoldDurationYears
	.EventHold .EventHoldDuration .DefaultEventHold .KMSMasterKeyID
	.Transitions .NoncurrentVersionTransitions CreateBucketConfiguration.Bucket CreateBucketConfiguration.Location`

// sdkCall sends one operation to a transport that only records the request.
type sdkCall struct {
	method reflect.Value
	sent   *http.Request
	body   []byte
}

func (c *sdkCall) Do(r *http.Request) (*http.Response, error) {
	c.sent, c.body = r, nil
	if r.Body != nil {
		c.body, _ = io.ReadAll(r.Body)
	}
	return nil, errors.New("recorded")
}

// request returns what the SDK sends for an input in which the member at path is set.
func (c *sdkCall) request(t *testing.T, path []string) {
	in := reflect.New(c.method.Type().In(1).Elem())
	for _, name := range []string{"Bucket", "Key", "UploadId", "CopySource", "RequestRoute"} { // they select the operation
		if in.Elem().FieldByName(name).IsValid() {
			setMember(in, []string{name})
		}
	}
	setMember(in, path)
	c.sent = nil
	out := c.method.Call([]reflect.Value{reflect.ValueOf(t.Context()), in})
	if c.sent == nil {
		t.Fatalf("%s %v: %v", in.Type(), path, out[1])
	}
}

// setMember gives the member at path below v a value.
func setMember(v reflect.Value, path []string) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		setMember(v.Elem(), path)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setMember(v.Index(0), path)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(1e9, 0)))
		} else if len(path) > 0 {
			setMember(v.FieldByName(path[0]), path[1:])
		}
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"name": "value"}))
	case reflect.String:
		v.SetString("value")
		if values := v.MethodByName("Values"); values.IsValid() {
			v.Set(values.Call(nil)[0].Index(0))
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int32, reflect.Int64:
		v.SetInt(1)
	}
}

// members calls visit for each member of a type, and descends where it returns true.
func members(t reflect.Type, path []string, visit func(path []string) bool) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	for f := range t.Fields() {
		if below := append(slices.Clip(path), f.Name); f.IsExported() && visit(below) {
			members(f.Type, below, visit)
		}
	}
}

// bodyOf is the type that an operation decodes its XML body into; nil if it looks for no element by name.
func bodyOf(operation string) any {
	return map[string]any{
		"CompleteMultipartUpload": &completion{}, "CreateBucket": &bucketConfiguration{}, "DeleteObjects": &deletion{},
		"PutBucketAcl": &accessControlPolicy{}, "PutObjectAcl": &accessControlPolicy{}, "PutBucketCors": &corsRules{},
		"PutBucketEncryption":        &encryptionConfiguration{},
		"PutBucketOwnershipControls": &ownershipControls{}, "PutBucketTagging": &tagSet{}, "PutObjectTagging": &tagSet{},
		"PutBucketVersioning": &versioningConfiguration{}, "PutObjectLegalHold": &legalHold{}, "PutObjectRetention": &retention{},
		"PutObjectLockConfiguration": &lockConfiguration{}, "PutPublicAccessBlock": &publicAccessBlock{},
	}[operation]
}

// examine routes a recorded request and checks it as the gateway does before it changes anything.
func (c *sdkCall) examine(g *Gateway) (operation string, err error) {
	bucket, key, _ := g.address(c.sent)
	q, _ := url.ParseQuery(c.sent.URL.RawQuery)
	op, err := g.operation(c.sent, bucket, key, q)
	if err != nil {
		return "", err
	}
	x := newTestCall(c.sent, bucket, key, q, op.name)
	if err := x.checkRequest(); err != nil {
		return op.name, err
	}
	for name := range q { // a read ignores what it does not know, which is right for no member of the SDK
		if name != "x-id" && name != subresource(key, q) && !slices.Contains(parametersOf(op.name), name) {
			return op.name, errors.New("the parameter " + name + " is ignored")
		}
	}
	if op.name == "PutBucketLifecycleConfiguration" && len(c.body) > 0 {
		if _, err := checkLifecycle(c.body); object.IsKind(err, object.KindNotSupported) { // a lone member is no valid rule
			return op.name, err
		}
	}
	if into := bodyOf(op.name); into != nil && len(c.body) > 0 {
		err = decode(c.body, "", into)
		if encryption, ok := into.(*encryptionConfiguration); ok && err == nil {
			err = encryption.checkSupported()
		}
	}
	return op.name, err
}

// A new SDK fails this test with each operation and member that has to be implemented, or listed as refused.
func TestEverySDKInputIsServedOrRefused(t *testing.T) {
	t.Parallel()
	g, c := &Gateway{table: operations()}, &sdkCall{}
	client := reflect.ValueOf(sdk.New(sdk.Options{
		BaseEndpoint: aws.String("http://127.0.0.1"), Region: "us-east-1", UsePathStyle: true, HTTPClient: c, Retryer: aws.NopRetryer{},
		DisableS3ExpressSessionAuth: aws.Bool(true),
		APIOptions: []func(*middleware.Stack) error{func(s *middleware.Stack) error {
			_, _ = s.Initialize.Remove("OperationInputValidation") // not every operation has it
			return nil
		}},
	}))
	walked := 0
	for i := range client.NumMethod() {
		name := client.Type().Method(i).Name
		if c.method = client.Method(i); c.method.Type().NumIn() != 3 || c.method.Type().In(0) != reflect.TypeFor[context.Context]() {
			continue
		}
		refusedWhole := slices.Contains(strings.Fields(refusedOperations), name)
		check := func(path []string) (served bool) {
			walked++
			member := name + "." + strings.Join(path, ".")
			c.request(t, path)
			got, err := c.examine(g)
			refused := refusedWhole || slices.ContainsFunc(strings.Fields(refusedMembers), func(end string) bool { return strings.HasSuffix(member, end) })
			switch {
			case refused && !object.IsKind(err, object.KindNotSupported):
				t.Errorf("%s runs as %s (%v), want NotImplemented", member, got, err)
			case !refused && err != nil:
				t.Errorf("%s: %v", member, err)
			case !refused && got != name && got != strings.Replace(name, "Get", "List", 1)+"s": // configurations share a handler
				t.Errorf("%s runs as %s", member, got)
			}
			return !refused
		}
		if check(nil) {
			members(c.method.Type().In(1), nil, check)
		}
	}
	if walked < 700 {
		t.Errorf("only %d operations and members were found", walked)
	}
}
