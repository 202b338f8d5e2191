package session

// If the response to a registration is lost, the client has no lease and renews nothing. The cluster
// then ends the session, which the client learns only when a change is refused.

// tryLeaveEnded is leaveEnded without the wait. A registration finds the end by itself.
func (s *Session) tryLeaveEnded() {
	if !s.hasEnded() {
		return
	}
	select {
	case s.opening <- struct{}{}:
		s.replaceEnded()
		<-s.opening
	default:
	}
}

// leaveEnded begins a new session if the cluster has ended one that has no lease. It waits for a
// registration in flight, which has a deadline.
func (s *Session) leaveEnded() {
	if s.hasEnded() {
		s.opening <- struct{}{}
		s.replaceEnded()
		<-s.opening
	}
}

// replaceEnded does the work of leaveEnded. The caller holds s.opening.
func (s *Session) replaceEnded() {
	s.Fence.Lock()
	then := func() {}
	if s.lease.Load() == nil && s.hasEnded() {
		then = s.replace(&Lease{session: s.Backend.Session()}, false)
	}
	s.Fence.Unlock()
	then()
}

// leaveUnregistered begins a new session, after the cluster has refused to register the ended one of l. The
// caller holds s.opening.
func (s *Session) leaveUnregistered(l *Lease) error {
	s.Fence.Lock()
	then := s.replace(l, false)
	s.Fence.Unlock()
	if then(); s.Backend.Session() == l.session {
		return ErrLocksLost
	}
	return nil
}
