package control

import "testing"

func limitedUsers() *Users {
	return &Users{Limits: map[string]UserLimits{AllUsers: {Limits: Limits{LimitRequests: 100}}, "corp:ben": {Conditions: []uint64{2}}},
		Providers: map[string]*Provider{"corp": {Limits: map[uint64]Limits{1: {LimitPublic: 0}, 2: {LimitPublic: Unlimited}}}}}
}

func TestOwnerWithUnknownClaimsGetsTheStrictestRule(t *testing.T) {
	for owner, want := range map[string]bool{"corp:ana": false, "corp:ben": true, "local": true} {
		if got := limitedUsers().MayBePublic(owner); got != want {
			t.Errorf("%s may be public: %v", owner, got)
		}
	}
}

func TestLimitsOfDoesNotAllocate(t *testing.T) {
	users, ana, conditions := limitedUsers(), &User{Name: "corp:ana"}, []uint64{1, 2}
	if n := testing.AllocsPerRun(100, func() { users.LimitsOf(ana, conditions) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkLimitsOf(b *testing.B) {
	users, ana := limitedUsers(), &User{Name: "ana"}
	for b.Loop() {
		users.LimitsOf(ana, nil)
	}
}
