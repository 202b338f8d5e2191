package simhook

import "time"

// The fault points. A stall lasts at most a second.
const (
	LoseRepeatableResult    Point = "lose the result of a repeatable proposal"
	LoseResult              Point = "lose the result of an unrepeatable proposal"
	LoseResponse            Point = "lose the response to a REST mutation"
	StallBeforeDecide       Point = "stall between prepare and decide"
	StallBeforeFinish       Point = "stall between decide and finish"
	StallAfterChunks        Point = "stall between storing a body and proposing"
	StallWhileFrozen        Point = "stall between a snapshot's freeze and cut"
	StallAfterSplitLock     Point = "stall after a split has locked names"
	StallBeforeSplitRelease Point = "stall before a split releases names"
	StallMirror             Point = "stall in a mirror's transfer"
	StallBetweenReads       Point = "stall between two reads"
	StallBeforeReclaim      Point = "stall between finding and reclaiming garbage"
	StallBatch              Point = "stall before a queued batch is sent"
	StallBeforePublish      Point = "stall before a draft is published"
	EndPageEarly            Point = "end a listing's page early"
	SkipDirectoryCache      Point = "skip the cache of directories"
	FailChunkPut            Point = "fail one replica's chunk put"
	MoveBetweenDisks        Point = "move chunks between disks that are balanced"
	DropEventStream         Point = "drop an event stream"
)

// Points has every fault point, with the highest chance at which the product still makes progress.
var Points = map[Point]float64{
	LoseRepeatableResult:    0.1,
	LoseResult:              0.02,
	LoseResponse:            0.1,
	StallBeforeDecide:       0.3,
	StallBeforeFinish:       0.3,
	StallAfterChunks:        0.3,
	StallWhileFrozen:        0.5,
	StallAfterSplitLock:     0.5,
	StallBeforeSplitRelease: 0.5,
	StallMirror:             0.3,
	StallBetweenReads:       0.05,
	StallBeforeReclaim:      0.3,
	StallBatch:              0.2,
	StallBeforePublish:      0.3,
	EndPageEarly:            0.5,
	SkipDirectoryCache:      0.5,
	FailChunkPut:            0.2,
	MoveBetweenDisks:        1,
	DropEventStream:         0.05,
}

// The knobs. Sizes are in bytes, and times in nanoseconds.
const (
	InlineBytes   Knob = "largest inline body"
	ListingPage   Knob = "keys in a page of a listing"
	DirectoryPage Knob = "names in a page of a directory"
	WalkPage      Knob = "names in a page of a snapshot's walk"
	BatchCalls    Knob = "calls in a queued batch"
	PackBytes     Knob = "size of a pack"
	PackedBytes   Knob = "largest packed chunk"
	// A log is trimmed only up to what the metadata has flushed: see inject.Env.MemTable.
	LogTrailing       Knob = "log entries kept for a follower"
	LogTrimEvery      Knob = "log entries between two trims"
	CachedSplits      Knob = "cached splits"
	CachedDirectories Knob = "cached directories"
	EntryExtents      Knob = "extents in an entry of an upload"
	ReadExtents       Knob = "extents that a reader fetches at a time"
	SmallWrites       Knob = "small writes before a compaction"
	// As behind a proxy with that limit, a longer append is not atomic.
	RequestBytes     Knob = "size of a mount's write request"
	SpillBytes       Knob = "dirty bytes at which a mount stages a draft"
	ReadAheadBytes   Knob = "size of a read-ahead request"
	FingerprintBytes Knob = "size of a block with a fingerprint"
	OpenBytes        Knob = "largest file that arrives with its open"
	MirrorBytes      Knob = "data in a mirror's message"
	MirrorOperations Knob = "operations in a mirror's message"
	MirrorCheckpoint Knob = "time between a mirror's checkpoints"
	EventRing        Knob = "events kept for a subscriber"
	// A retry that comes later than this may be applied twice.
	SessionIdle Knob = "life of an idle session"
	// The cluster keeps them for at least the minute between two looks at the sessions.
	ReservedIDLife Knob = "time for which a mount uses reserved inode IDs"
	// A mount that is away for longer loses its session, its open files without a name, and its drafts.
	AbsenceLimit Knob = "time for which a client may be silent"
	// A mount that is away for longer loses the space that it has reserved.
	LapsedGrantLife  Knob = "life of a lapsed grant"
	IdleShareLife    Knob = "life of an unused quota share"
	AuditEvery       Knob = "time between audits of orphan chunks"
	CompareEvery     Knob = "time between comparisons of chunks"
	CompareRest      Knob = "time before a restart causes a full comparison of chunks"
	FewFiles         Knob = "chunks below which a listing looks at the disk"
	BalanceEvery     Knob = "time between looks at the balance of disks"
	ScrubEvery       Knob = "time between scrubs of chunks"
	EarlierPointLife Knob = "life of a mirror's earlier point"
	ExpireEvery      Knob = "time between looks at lifecycle rules"
)

// Knobs has every knob, with the values that a search draws from.
var Knobs = map[Knob][]int64{
	InlineBytes:       {1, 512, 4 << 10},
	ListingPage:       {2, 7},
	DirectoryPage:     {64},
	WalkPage:          {2, 5},
	BatchCalls:        {4, 8, 16},
	PackBytes:         {16 << 10, 256 << 10},
	PackedBytes:       {1, 32 << 10},
	LogTrailing:       {4, 32},
	LogTrimEvery:      {16, 64},
	CachedSplits:      {32}, // one request needs those of all its directories
	CachedDirectories: {1, 4},
	EntryExtents:      {1, 2},
	ReadExtents:       {1, 3},
	SmallWrites:       {3, 16},
	RequestBytes:      {32 << 10, 64 << 10},
	SpillBytes:        {48 << 10, 128 << 10},
	ReadAheadBytes:    {16 << 10, 48 << 10},
	FingerprintBytes:  {4 << 10, 16 << 10},
	OpenBytes:         {1 << 10},
	MirrorBytes:       {16 << 10, 64 << 10},
	MirrorOperations:  {1, 3},
	MirrorCheckpoint:  {1, int64(100 * time.Millisecond)},
	EventRing:         {32, 256},
	SessionIdle:       {int64(3 * time.Minute)},
	ReservedIDLife:    {int64(30 * time.Second)},
	AbsenceLimit:      {int64(2 * time.Minute)},
	LapsedGrantLife:   {int64(2 * time.Minute)},
	IdleShareLife:     {int64(30 * time.Second)},
	AuditEvery:        {int64(10 * time.Second), int64(30 * time.Second)},
	CompareEvery:      {int64(30 * time.Second)},
	CompareRest:       {int64(30 * time.Second)},
	FewFiles:          {1},
	BalanceEvery:      {int64(2 * time.Second)},
	ScrubEvery:        {int64(time.Minute)},
	EarlierPointLife:  {int64(30 * time.Second)},
	ExpireEvery:       {int64(5 * time.Second)},
}

// The probes.
const (
	TokenReplayed       Probe = "a stored result was replayed"
	RetryFenced         Probe = "a retry set a fence"
	EntryRepeated       Probe = "a repeated entry was recognized"
	TransactionYielded  Probe = "a transaction yielded to an older one"
	TransactionResolved Probe = "a transaction was resolved by another request"
	TransactionSwept    Probe = "a transaction was resolved by the sweeper"
	PathEpochRetry      Probe = "an entry was repeated for a path epoch"
	Redirected          Probe = "an entry was redirected to a fragment"
	ShareRefilled       Probe = "a quota share was refilled"
	StepCompleted       Probe = "a request completed a split's step"
	WriterFrozen        Probe = "a writer waited for a snapshot's freeze"
	ThawedByTimeout     Probe = "a freeze was ended by its timeout"
	WideSnapshot        Probe = "a snapshot was repeated as a wide one"
	RenameAbandoned     Probe = "an abandoned directory rename was resolved"
	ListingRepeated     Probe = "a listing was repeated"
	RecallTimedOut      Probe = "a delegation's recall timed out"
	ClaimInGrace        Probe = "an entry waited for a claim in its grace"
	LeaseLapsed         Probe = "a session outlived its client lease"
	LeaseExpired        Probe = "a client lease expired"
	ReferenceParked     Probe = "a reference to an open file was parked"
	SessionUnsure       Probe = "a mount was unsure of its session"
	SessionConfirmed    Probe = "an unsure session was confirmed"
	LocksLost           Probe = "a mount lost its locks with its session"
	QueuedCallRefused   Probe = "a queued call was refused"
	BatchTailKept       Probe = "a batch was sealed without its tail"
	DraftPublished      Probe = "a draft was published"
	Spilled             Probe = "a mount spilled into a draft"
	FlushRetried        Probe = "a failed flush was kept for a retry"
	FlushOvertook       Probe = "a flush in contact replaced another client's change"
	LateWriteRefused    Probe = "a late write was refused"
	EventGap            Probe = "a mount handled a gap in its events"
	ImageInstalled      Probe = "a replica installed an image"
	Resigned            Probe = "a faulty node resigned"
	ChunkQuarantined    Probe = "a chunk was quarantined"
	DiskFailed          Probe = "a data disk failed"
	PackCompacted       Probe = "a pack was compacted"
	ChunkChangedDisk    Probe = "a chunk moved to another disk"
	ChunkRepaired       Probe = "a chunk was repaired"
	DegradedRead        Probe = "a read computed a missing shard"
	OrphanRemoved       Probe = "an orphan chunk was removed"
	StagedDropped       Probe = "an abandoned staged content was dropped"
	IdleSessionEnded    Probe = "an idle session was ended"
	ExtentsConsolidated Probe = "small extents were consolidated"
	QuotaRefused        Probe = "a quota refused a change"
	GrantsRecalled      Probe = "the clients' grants were recalled"
	SharesRecalled      Probe = "quota shares were recalled"
	GrantLapsed         Probe = "a grant lapsed"
	PointResumed        Probe = "a mirror's point was resumed"
	PointDropped        Probe = "a mirror's point was dropped"
	PointRolledBack     Probe = "a mirror's point was rolled back"
	FollowedPromoted    Probe = "a source followed its promoted target"
	NodeShed            Probe = "a nearly full node's share was changed"
	WidthRetired        Probe = "a storage width was retired"
	UpgradeFinished     Probe = "an upgrade was finished"
)

// Probes has every probe.
var Probes = []Probe{
	TokenReplayed, RetryFenced, EntryRepeated, TransactionYielded, TransactionResolved,
	TransactionSwept, PathEpochRetry, Redirected, ShareRefilled, StepCompleted, WriterFrozen,
	ThawedByTimeout, WideSnapshot, RenameAbandoned, ListingRepeated, RecallTimedOut, ClaimInGrace,
	LeaseLapsed, LeaseExpired, ReferenceParked, SessionUnsure, SessionConfirmed, LocksLost, QueuedCallRefused, BatchTailKept,
	DraftPublished, Spilled, FlushRetried, FlushOvertook, LateWriteRefused, EventGap, ImageInstalled, Resigned,
	ChunkQuarantined,
	DiskFailed, PackCompacted, ChunkChangedDisk, ChunkRepaired, DegradedRead, OrphanRemoved, StagedDropped,
	IdleSessionEnded, ExtentsConsolidated, QuotaRefused, GrantsRecalled, SharesRecalled,
	GrantLapsed, PointResumed, PointDropped, PointRolledBack, FollowedPromoted, NodeShed,
	WidthRetired, UpgradeFinished,
}
