package events

// The cluster tests of package replication reach private state through these functions.

// Subscribers returns the number of open subscriptions.
func Subscribers(svc *Service) int {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return svc.subs
}
