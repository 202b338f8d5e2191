package bucketdb

import "time"

// ClockDoubt returns why the store distrusts the date, or "". Meanwhile it deletes nothing by age. A
// store without peers does so after its clock has jumped, or if it was closed for over four days.
func (db *BucketDB) ClockDoubt() string { return db.node.ReadClock().Doubt }

// ConfirmClock ends the doubt of a store without peers. now is the time from a source that the caller
// trusts. It fails with KindConflict if the system clock is over 10 minutes from that, or in a cluster.
func (db *BucketDB) ConfirmClock(now time.Time) error { return db.node.ConfirmClock(now) }
