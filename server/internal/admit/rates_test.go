package admit

import (
	"testing"
	"time"
)

func TestDebtOfMountsLeavesOthersHalfTheRate(t *testing.T) {
	start := time.Unix(1000, 0)
	m, now := meter{perSecond: 100}, start
	m.charge(now, 10_000, true)
	for range 110 {
		now = now.Add(max(m.charge(now, 10, false), 0))
	}
	// Of each total, 100 units are the burst.
	if took, paid := now.Sub(start), m.debt(start); took != 20*time.Second || paid != 110*time.Second {
		t.Errorf("1,100 units took %v, and all 11,100 are paid after %v", took, paid)
	}
}

func TestCreditIsBounded(t *testing.T) {
	l := &limiter{bytes: meter{perSecond: 1 << 10}}
	l.chargeBytes(byteCredit/2, true)
	if exceeded, _ := l.admit(true); exceeded != "" {
		t.Errorf("half the credit exceeds %s", exceeded)
	}
	l.chargeBytes(byteCredit, true)
	if exceeded, _ := l.admit(true); exceeded == "" {
		t.Error("a client that never pauses is still served")
	}
}
