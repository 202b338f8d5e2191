package s3

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestS3ControlListsBucketTags(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		const tags, id = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3A", "X-Amz-Account-Id: " + account
		f.succeed("GET", tags+"box", "", id)
		f.succeed("PUT", "/box?tagging", "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>")
		want := func(method, target, piece string) {
			if a := f.ask(method, target, "", id); !strings.Contains(a.body, piece) {
				t.Errorf("%s %s: %s, want %s", method, target, a.body, piece)
			}
		}
		want("GET", tags+"box", "<Tags><Tag><Key>k</Key><Value>v</Value></Tag></Tags>")
		want("GET", tags+"missing", "<Error><Code>NoSuchBucket")
		want("POST", tags+"box", "<ErrorResponse><Error><Code>MethodNotAllowed")
		want("DELETE", tags+"box?tagKeys=k", "MethodNotAllowed")
		want("GET", "/v20180820/accesspoint", "NotImplemented")
		f.succeed("PUT", "/box?policy", `{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetBucketTagging","Resource":"arn:aws:s3:::box"}]}`)
		want("GET", tags+"box", "AccessDenied")

		f.succeed("PUT", "/v20180820", "") // it is also a valid name for a bucket
		f.succeed("PUT", tags+"box", "an object")
		f.want(200, "GET", tags+"box", "", "an object")
	})
}

func TestExpectedOwnerMayBeTheAccountOfSTS(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("a", "text")
		for owner, status := range map[string]int{account: 200, "root": 200, "guest": 403, "111111111111": 403} {
			for _, header := range []string{"X-Amz-Expected-Bucket-Owner: ", "X-Amz-Source-Expected-Bucket-Owner: "} {
				if a := f.ask("PUT", "/box/b", "", "X-Amz-Copy-Source: /box/a", header+owner); a.status != status {
					t.Errorf("%s%s: %d, want %d", header, owner, a.status, status)
				}
			}
		}
	})
}

func TestValuesThatNeedNoMissingFeatureAreAccepted(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.succeed("PUT", "/box/a", "text", "X-Amz-Storage-Class: GLACIER_IR", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id: ")
		f.wantHeader(f.want(200, "GET", "/box/a", "", "text"), headerStorageClass, "GLACIER_IR")

		for _, c := range []struct {
			key, blocked string
			status       int
		}{{"key", "NONE", 501}, {"", "SSE-C", 501}, {"", "other", 400}, {"", "NONE", 200}} {
			f.want(404, "GET", "/box?encryption", "")
			f.want(c.status, "PUT", "/box?encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"+
				"<SSEAlgorithm>AES256</SSEAlgorithm><KMSMasterKeyID>"+c.key+"</KMSMasterKeyID></ApplyServerSideEncryptionByDefault>"+
				"<BlockedEncryptionTypes><EncryptionType>"+c.blocked+"</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>")
		}
		f.succeed("PUT", "/box?encryption", "<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes>"+
			"<EncryptionType>NONE</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>")
		f.want(200, "GET", "/box?encryption", "", "AES256", "<EncryptionType>NONE<")

		for _, when := range []string{"<Days>3</Days>", "<Date>2040-01-01T00:00:00Z</Date>"} {
			f.succeed("PUT", "/box?lifecycle", "<LifecycleConfiguration><Rule><Status>Enabled</Status>"+
				"<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter><Expiration>"+when+
				"<ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>")
			f.want(200, "GET", "/box?lifecycle", "", "<Expiration>"+when+"</Expiration>")
		}
	})
}
