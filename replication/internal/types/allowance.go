package types

// Allowance is what a user's limits say about a new bucket. The zero value limits nothing.
type Allowance struct {
	// Creator, if set, may own or have created at most Buckets buckets, including the new one.
	Creator string
	Buckets int64
	// Quota is the new bucket's.
	Quota Quota
}
