package protect_test

import (
	"encoding/xml"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
)

type s3Request struct{ method, target, body, copySource string }

// refusalOverS3 returns the code and the message of a request's error, or of the first in its result.
func (s *site) refusalOverS3(user api.Credentials, r s3Request) (code, message string) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), r.method, "http://"+s.Nodes[0].S3+"/"+bucket+r.target, strings.NewReader(r.body))
	Must(s.t, err)
	if r.copySource != "" {
		req.Header.Set("X-Amz-Copy-Source", r.copySource)
	}
	const payload = "UNSIGNED-PAYLOAD"
	req.Header.Set("X-Amz-Content-Sha256", payload)
	keys := aws.Credentials{AccessKeyID: user.AccessKey, SecretAccessKey: user.SecretKey}
	Must(s.t, v4.NewSigner().SignHTTP(s.t.Context(), keys, req, payload, "s3", "us-east-1", time.Now()))
	resp, err := (&http.Client{Transport: sim.Transport(s.t)}).Do(req)
	Must(s.t, err)
	defer resp.Body.Close()
	var answer struct {
		Code, Message string
		Error         struct{ Code, Message string }
	}
	if err := xml.NewDecoder(resp.Body).Decode(&answer); err != io.EOF {
		Must(s.t, err)
	}
	return answer.Code + answer.Error.Code, answer.Message + answer.Error.Message
}

func TestTargetSaysOverS3WhyItRefusesAWrite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, simcluster.Options{Nodes: 1, S3: true})
		source.lock(replication.Retention{})
		older := source.node().VersionOf(t.Context(), bucket, source.put("key", []byte("old")))
		source.put("key", []byte("new"))
		source.put("held", []byte("data"))
		Must(t, source.node().RelockVersion(t.Context(), bucket, "held", "", nil, new(true)))
		source.addMirror()
		source.awaitSent()
		const tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"
		until := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		for _, r := range []s3Request{
			{method: "PUT", target: "/held?legal-hold", body: "<LegalHold><Status>OFF</Status></LegalHold>"},
			{method: "PUT", target: "/key?retention", body: "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>" + until + "</RetainUntilDate></Retention>"},
			{method: "PUT", target: "/key?tagging", body: tags},
			{method: "PUT", target: "/key?tagging&versionId=" + older, body: tags},
			{method: "PUT", target: "/new", body: "data"},
			{method: "PUT", target: "/dir/"},
			{method: "PUT", target: "/copy", copySource: bucket + "/key"},
			{method: "POST", target: "/new?uploads"},
			{method: "DELETE", target: "/key"},
			{method: "DELETE", target: "/absent"},
			{method: "DELETE", target: "/key?versionId=" + older},
			{method: "POST", target: "?delete", body: "<Delete><Object><Key>key</Key></Object><Object><Key>held</Key></Object></Delete>"},
		} {
			code, message := target.refusalOverS3(target.RootCredentials(), r)
			if code != "AccessDenied" || !strings.Contains(message, "read-only side of a mirror") || !strings.Contains(message, "mirror promote") {
				t.Errorf("%s %s: root gets %s: %s", r.method, r.target, code, message)
			}
			if code, message = target.refusalOverS3(target.mirrors, r); code != "AccessDenied" || strings.Contains(message, "mirror") {
				t.Errorf("%s %s: a user who may not write gets %s: %s", r.method, r.target, code, message)
			}
		}
	})
}
