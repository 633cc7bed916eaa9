package fsm

// callList is an intrusive doubly linked list of calls. The zero value is an empty list.
type callList struct {
	first, last *call
	length      int
}

func (l *callList) pushBack(c *call) {
	c.previous = l.last
	c.next = nil
	if l.last == nil {
		l.first = c
	} else {
		l.last.next = c
	}
	l.last = c
	l.length++
}

func (l *callList) remove(c *call) {
	if c.previous == nil {
		l.first = c.next
	} else {
		c.previous.next = c.next
	}
	if c.next == nil {
		l.last = c.previous
	} else {
		c.next.previous = c.previous
	}
	c.previous = nil
	c.next = nil
	l.length--
}
