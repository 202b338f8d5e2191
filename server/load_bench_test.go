package server

import (
	"net/http/httptest"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// BenchmarkRecordLoad measures what a request pays for the history of the node, its user and its bucket.
func BenchmarkRecordLoad(b *testing.B) {
	node, err := replication.Open(b.Context(), replication.Config{MetadataPath: b.TempDir(), StoragePaths: []string{b.TempDir()}, Partitions: 1})
	if err != nil {
		b.Fatal(err)
	}
	defer node.Close()
	bucket, err := node.CreateBucket(b.Context(), "bench", "")
	if err != nil {
		b.Fatal(err)
	}
	s, err := New(node, Options{})
	if err != nil {
		b.Fatal(err)
	}
	for name, param := range map[string]gin.Param{"key": {Key: "bucket", Value: "bench"}, "inode": {Key: "inode", Value: bucket.Root.String()},
		"missing": {Key: "bucket", Value: "missing"}} {
		b.Run(name, func(b *testing.B) {
			c, start := gin.CreateTestContextOnly(httptest.NewRecorder(), s.engine), time.Now()
			c.Request, c.Params = httptest.NewRequest("GET", "/", nil), gin.Params{param}
			rest.SetCaller(c, auth.Identity{User: "ana"})
			for b.Loop() {
				s.beginLoad()
				s.endLoad(c, c.Writer.Status(), start, time.Millisecond)
			}
		})
	}
}
