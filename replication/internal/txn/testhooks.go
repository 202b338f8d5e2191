package txn

// The cluster tests of package replication reach private state through these functions.

// ActiveTransactions returns how many transactions the node is running.
func ActiveTransactions(co *Coordinator) int {
	co.active.mu.Lock()
	defer co.active.mu.Unlock()
	return len(co.active.done)
}

// DeferredStaging returns how many contents DeferUnstage has left to the sweeper.
func DeferredStaging(co *Coordinator) int {
	co.unstages.mu.Lock()
	defer co.unstages.mu.Unlock()
	return len(co.unstages.list)
}

// HasSwept reports whether SweepTransactions has completed once.
func HasSwept(co *Coordinator) bool {
	co.txAges.mu.Lock()
	defer co.txAges.mu.Unlock()
	return co.txAges.since != nil
}
