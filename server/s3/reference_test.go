package s3

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/auth"
)

// TestReferenceOfOperations checks that docs/reference/s3-operations.md matches the table of operations.
// BUCKETDB_WRITE_DOCS=1 regenerates it.
func TestReferenceOfOperations(t *testing.T) {
	const path = "../../docs/reference/s3-operations.md"
	want := operationReference()
	if os.Getenv("BUCKETDB_WRITE_DOCS") == "1" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("docs/reference/s3-operations.md does not match the code (%v). Regenerate it: "+
			"BUCKETDB_WRITE_DOCS=1 go test -run TestReference ./server/s3", err)
	}
}

const referenceIntro = `# S3 operations

Generated from the gateway's table of operations. [S3](../use/s3.md) is the guide, and lists the
[differences from Amazon](../use/s3.md#differences-from-amazon). An operation that is on neither
page returns an error, usually ` + "`NotImplemented`" + `.

A caller needs the [role](../operate/security.md#users) in the bucket, or a
[policy](../use/s3.md#policies) that
allows the action. A request that names a version has the action for versions, such as
` + "`s3:GetObjectVersion`" + `. A copy also needs permission to read its source.
`

const disabledSection = `Features that are always off

Clients may read these settings, delete them, or turn them off. Turning one on returns
` + "`NotImplemented`. `RestoreObject`" + ` fails, because no object is archived.`

func operationReference() string {
	table := operations()
	routes := slices.SortedFunc(maps.Keys(table), func(a, b string) int { return cmp.Compare(table[a].name, table[b].name) })
	var b strings.Builder
	b.WriteString(referenceIntro)
	for _, section := range []string{"Objects", "Multipart uploads", "Buckets", disabledSection} {
		fmt.Fprintf(&b, "\n## %s\n\n| operation | request | role | action in a policy |\n| --- | --- | --- | --- |\n", section)
		for _, route := range routes {
			if op := table[route]; sectionOf(route) == section {
				role, action := permissionOf(op)
				fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", op.name, requestOf(route), role, action)
			}
		}
	}
	return b.String()
}

// sectionOf classifies a key of the table of operations.
func sectionOf(route string) string {
	has := func(words ...string) bool {
		return slices.ContainsFunc(strings.Fields(route), func(w string) bool { return slices.Contains(words, w) })
	}
	switch {
	case has("abac", "accelerate", "analytics", "intelligent-tiering", "inventory", "logging", "metrics",
		"notification", "replication", "requestPayment", "restore", "website"): // see disabled.go
		return disabledSection
	case has("uploads", "uploadId"):
		return "Multipart uploads"
	case has("object", "list-type", "versions", "delete"), route == "GET bucket", route == "POST bucket":
		return "Objects"
	}
	return "Buckets"
}

// requestOf writes a key of the table of operations as an HTTP request.
func requestOf(route string) string {
	route, copies := strings.CutSuffix(route, " copy")
	request := "`" + strings.NewReplacer(" service", " /", " bucket ", " /BUCKET?", " bucket", " /BUCKET",
		" object ", " /BUCKET/KEY?", " object", " /BUCKET/KEY").Replace(route) + "`"
	if copies {
		request += " with `x-amz-copy-source`"
	}
	return request
}

func permissionOf(op operation) (role, action string) {
	switch op.name { // these authorize their callers themselves
	case "Preflight":
		return "none; the bucket's CORS rules decide", ""
	case "PostObject":
		return auth.Write.String(), "`s3:PutObject`"
	case "DeleteObjects":
		return auth.Write.String(), "`s3:DeleteObject`, for each key"
	}
	if op.needs == aUser {
		return "any user", ""
	}
	return op.needs.String(), "`" + actionOf(op.name) + "`"
}
