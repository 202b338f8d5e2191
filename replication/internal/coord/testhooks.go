package coord

// The cluster tests of package replication reach private state through these functions.

// ActiveTransactions returns how many transactions the node is driving.
func ActiveTransactions(co *Coordinator) int {
	co.live.mu.Lock()
	defer co.live.mu.Unlock()
	return len(co.live.done)
}

// DeferredStaging returns how many contents DeferUnstage has left to the sweeper.
func DeferredStaging(co *Coordinator) int {
	co.leftovers.mu.Lock()
	defer co.leftovers.mu.Unlock()
	return len(co.leftovers.list)
}

// HasSwept reports whether SweepTransactions has completed once.
func HasSwept(co *Coordinator) bool {
	co.seen.mu.Lock()
	defer co.seen.mu.Unlock()
	return co.seen.since != nil
}
