package wire

const (
	// HeaderOrderingKey carries the ordering key of an async call or a stream message. A StoredRequest has it in this
	// letter case.
	HeaderOrderingKey = "SlimFaas-Ordering-Key"
	// MaxOrderingKey is the maximum length of an ordering key in bytes.
	MaxOrderingKey = 200
	// DetailUnknownOp accompanies CODE_INVALID for an operation that a queue node is too old for. Older leaders send
	// the same text, so it must not change.
	DetailUnknownOp = "operation is empty, or not known to this node"
)

// OrderingKey returns the request's ordering key, or "" if it has none.
func (x *StoredRequest) OrderingKey() string {
	for _, h := range x.GetHeaders() {
		if h.GetName() == HeaderOrderingKey && len(h.GetValues()) > 0 {
			return h.GetValues()[0]
		}
	}
	return ""
}

// NewAcceptOp returns the operation that enqueues a call. orderingKey is 0 if the call has none.
func NewAcceptOp(accept *Accept, orderingKey uint64) *Op {
	if orderingKey == 0 {
		return &Op{Op: &Op_Accept{Accept: accept}}
	}
	return &Op{Op: &Op_OrderedAccept{OrderedAccept: &OrderedAccept{Accept: accept, OrderingKey: orderingKey}}}
}

// AcceptAndKey is the inverse of NewAcceptOp. accept is nil for any other operation.
func (x *Op) AcceptAndKey() (accept *Accept, orderingKey uint64) {
	if ordered := x.GetOrderedAccept(); ordered != nil {
		return ordered.GetAccept(), ordered.GetOrderingKey()
	}
	return x.GetAccept(), 0
}
