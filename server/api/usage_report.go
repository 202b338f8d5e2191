package api

import (
	"context"
	"time"
)

// UsageReport is the response to GET /usage. It covers the buckets that the caller may read.
type UsageReport struct {
	Time    time.Time       `json:"time"`
	Buckets []UsageOfBucket `json:"buckets,omitzero"` // by name
	Owners  []UsageOfOwner  `json:"owners,omitzero"`  // likewise
}

// UsageOfBucket is what one bucket stores.
type UsageOfBucket struct {
	Bucket Name   `json:"bucket"`
	Owner  string `json:"owner"`
	UsageFigures
}

// UsageOfOwner sums an owner's buckets. A part of its Quota is 0 unless each bucket has that part.
type UsageOfOwner struct {
	Owner   string `json:"owner"`
	Buckets int    `json:"buckets"`
	UsageFigures
}

// UsageFigures say what is stored, before replication.
type UsageFigures struct {
	Bytes int64 `json:"bytes"` // as Quota counts them
	Files int64 `json:"files"` // likewise
	// Versions counts noncurrent versions and delete markers. It is nil until they have been counted.
	Versions      *int64 `json:"versions,omitempty"`
	SnapshotBytes int64  `json:"snapshot_bytes"` // that only snapshots retain
	UploadBytes   int64  `json:"upload_bytes"`   // of unfinished multipart uploads
	NamelessBytes int64  `json:"nameless_bytes"` // of removed files that may still be open
	Quota         Quota  `json:"quota,omitzero"`
}

// Fullness returns the highest share that is used of any part of the quota, or 0 without one.
func (f UsageFigures) Fullness() float64 {
	share := func(used, quota int64) float64 {
		if quota == 0 {
			return 0
		}
		return float64(used) / float64(quota)
	}
	return max(share(f.Bytes, f.Quota.Bytes), share(f.Files, f.Quota.Files), share(f.SnapshotBytes, f.Quota.SnapshotBytes))
}

// UsageReport returns what the buckets that the caller may read store.
func (c *Client) UsageReport(ctx context.Context) (r UsageReport, err error) {
	return r, c.doJSON(ctx, &call{op: "usage", method: "GET", path: "/usage"}, &r)
}
