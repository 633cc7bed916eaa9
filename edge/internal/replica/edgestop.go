package replica

// CloseStandingIf closes the standing HTTP connections to all replicas, provided that isDue returns true for their
// number. It is for an edge that stops. Connections to TCP ports stay, because they may be in the middle of a request.
func (s *Set) CloseStandingIf(isDue func(count int) bool) {
	count := 0
	s.forEachStandingHTTP(func(*Connection) { count++ })
	if !isDue(count) {
		return
	}
	s.forEachStandingHTTP(func(c *Connection) {
		if !c.MustClose() {
			c.close()
		}
	})
}

// forEachStandingHTTP calls visit with the mutex of the connection's set held.
func (s *Set) forEachStandingHTTP(visit func(*Connection)) {
	for key, value := range s.standing.Range {
		c := key.(*Connection)
		set := value.(*connectionSet)
		set.mu.Lock()
		if c.isStanding && c.kind != TCP {
			visit(c)
		}
		set.mu.Unlock()
	}
}
