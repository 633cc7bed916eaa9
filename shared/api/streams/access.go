package streams

import "github.com/slimfaas/slimfaas/shared/wire"

// Scope says who owns a stream. Namespace matters only if it is private, and is empty for SlimFaas's own namespace.
type Scope struct {
	Private   bool
	Namespace string
}

// MayPublish reports whether a caller may publish to a stream. As with events, a replica or a job run never reaches a
// private stream of another namespace, even if its address is internal to all of them.
func MayPublish(c *wire.StreamCaller, s Scope) bool {
	if !s.Private {
		return true
	}
	if !c.GetInNamespace() {
		return c.GetInternal()
	}
	if c.GetNamespace() != s.Namespace {
		return false
	}
	return c.GetTrusted() || c.GetInternal()
}

// MayRead reports whether a caller may see a stream, its messages and its subscriptions.
func MayRead(c *wire.StreamCaller, s Scope) bool {
	switch {
	case c.GetOperator(), c.GetInternal():
		return true
	case s.Private:
		return c.GetTrusted() && c.GetNamespace() == s.Namespace
	}
	return c.GetTrusted() || c.GetPublicAdministration()
}

// MayAdminister reports whether a caller may delete a stream and change its subscriptions.
func MayAdminister(c *wire.StreamCaller, s Scope) bool {
	if c.GetOperator() {
		return true
	}
	return c.GetPublicAdministration() && MayRead(c, s)
}

// SeesNamespace reports whether a caller that may read a stream also sees the functions of a namespace in it, and the
// messages that they published. External callers, which public administration admits, see SlimFaas's own namespace.
func SeesNamespace(c *wire.StreamCaller, namespace string) bool {
	return c.GetOperator() || c.GetInternal() || c.GetNamespace() == namespace
}

// IsChange reports whether an operation changes a stream, and so needs MayAdminister.
func IsChange(operation wire.StreamOperation) bool {
	switch operation {
	case wire.StreamOperation_STREAM_OPERATION_DELETE, wire.StreamOperation_STREAM_OPERATION_SUBSCRIBE,
		wire.StreamOperation_STREAM_OPERATION_UNSUBSCRIBE, wire.StreamOperation_STREAM_OPERATION_REPLAY:
		return true
	default:
		return false
	}
}
