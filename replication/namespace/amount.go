package namespace

// Usage is what a bucket holds, or an amount of its quota.
type Usage struct {
	Bytes  int64 `cbor:"1,keyasint,omitempty"` // allocated, as in object.Inode.Blocks
	Inodes int64 `cbor:"2,keyasint,omitempty"`
	// In an amount, these are of the allowance for uploads and nameless files. Since
	// formats.UnfinishedUsage.
	UnfinishedBytes  int64 `cbor:"3,keyasint,omitempty" json:"-"`
	UnfinishedInodes int64 `cbor:"4,keyasint,omitempty" json:"-"`
}

// Finished returns u without its part of the allowance.
func (u Usage) Finished() Usage { return Usage{Bytes: u.Bytes, Inodes: u.Inodes} }

// Unfinished returns u's part of the allowance as Bytes and Inodes.
func (u Usage) Unfinished() Usage { return Usage{Bytes: u.UnfinishedBytes, Inodes: u.UnfinishedInodes} }

// AsUnfinished is the inverse of Unfinished.
func (u Usage) AsUnfinished() Usage {
	return Usage{UnfinishedBytes: u.Bytes, UnfinishedInodes: u.Inodes}
}

func (u Usage) combine(v Usage, op func(a, b int64) int64) Usage {
	return Usage{op(u.Bytes, v.Bytes), op(u.Inodes, v.Inodes),
		op(u.UnfinishedBytes, v.UnfinishedBytes), op(u.UnfinishedInodes, v.UnfinishedInodes)}
}

// Plus is the sum of two.
func (u Usage) Plus(v Usage) Usage { return u.combine(v, func(a, b int64) int64 { return a + b }) }

// Minus is the difference of two.
func (u Usage) Minus(v Usage) Usage { return u.Plus(v.times(-1)) }

// Min returns the smaller of two in each field.
func (u Usage) Min(v Usage) Usage { return u.combine(v, func(a, b int64) int64 { return min(a, b) }) }

// Max returns the larger of two in each field.
func (u Usage) Max(v Usage) Usage { return u.combine(v, func(a, b int64) int64 { return max(a, b) }) }

// Over returns how far u exceeds v, and zero where it does not.
func (u Usage) Over(v Usage) Usage { return u.Minus(v).Max(Usage{}) }

// Div returns an nth of u.
func (u Usage) Div(n int64) Usage {
	return Usage{u.Bytes / n, u.Inodes / n, u.UnfinishedBytes / n, u.UnfinishedInodes / n}
}

func (u Usage) times(n int64) Usage {
	return Usage{u.Bytes * n, u.Inodes * n, u.UnfinishedBytes * n, u.UnfinishedInodes * n}
}

// Fits reports whether a growth of u fits in left. What does not grow always fits, so that a bucket
// over its quota remains usable.
func (u Usage) Fits(left Usage) bool { return u.Over(left.Max(Usage{})) == Usage{} }
