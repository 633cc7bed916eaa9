package access

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A Decision is the result of Decide. The zero value denies.
type Decision uint8

// The decisions.
const (
	Deny               Decision = iota // respond as if the resource did not exist
	DenyNoKey                          // an API key is required
	DenyKeyHolder                      // the API key is valid, but not for this function
	DenyOtherAddress                   // the function serves external callers only at its own address
	DenyPrivatePath                    // the subscription admits the publisher, but a rule makes the path private
	DenyOtherNamespace                 // the event is for another namespace
	Allow
)

// May reports whether Decide allows an action that has no resource.
func (p *Principal) May(action Action) bool { return Decide(p, action, Resource{}) == Allow }

// MayFor reports whether Decide allows an action on a function.
func (p *Principal) MayFor(action Action, f Function) bool {
	return Decide(p, action, Resource{Function: f}) == Allow
}

// Decide is the edge's access policy. It reads nothing but its arguments, changes nothing, and never waits.
func Decide(p *Principal, action Action, r Resource) Decision {
	if p.supervises(action) {
		return Allow
	}
	switch action {
	case ReadStatus, FindCall, ReportResult, ListJobs:
		return Allow
	case ReadMetrics:
		return allowIf(p.onInternalPort || p.isInternalToAny())
	case LoadDashboard:
		return allowIf(p.onInternalPort)
	case Operate:
		return Deny
	case Call:
		return decideCall(p, r)
	case Relay:
		return allowIf(p.relaysTo(r.Function))
	case Connect:
		return decideConnect(p, r)
	case ManageCall, ReadResult:
		return decideStoredCall(p, r)
	case Wake, ManageRuns, Publish, StartRuns, DelayFreely:
		return requireKeyIfExternal(p, r.Function)
	case ReachSubscriber:
		return decideSubscriber(p, r)
	case UseStreams:
		return decideStore(p, p.settings.PublicStreams)
	case UseData:
		return decideData(p, r)
	case RegisterWorker:
		if p.isInternalToAny() || p.KeyHolder != "" || p.settings.OpenWorkers {
			return Allow
		}
		return DenyNoKey
	case ExceedQuota, ChooseNamespace, ChooseWorkerName:
		return allowIf(p.isInternal)
	default:
		return allowIf(maySee(p, action, r.Function))
	}
}

// supervises reports whether the principal may perform an action on every resource because it is an operator. None of
// these actions calls a function or starts a job run. A stored response is left out, because it may set cookies.
func (p *Principal) supervises(action Action) bool {
	switch action {
	case Operate, Wake, ManageCall, ListJobs, ManageRuns, UseStreams:
		return p.operates()
	default:
		return false
	}
}

func allowIf(isAllowed bool) Decision {
	if isAllowed {
		return Allow
	}
	return Deny
}

func decideCall(p *Principal, r Resource) Decision {
	if r.Function == nil {
		return Deny
	}
	spec := r.Function.Spec()
	isPublic := spec.PathVisibility(r.Path) == function.Public
	needsKey := spec.RequireKey && !r.IsPreflight
	// A proxy may ask for a login only at the function's own address. A required key protects it at every address.
	if isPublic && r.BypassesOwnAddress && !spec.RequireKey {
		if p.usesAnyAddress() || p.isInternalTo(r.Function) {
			return Allow
		}
		return DenyOtherAddress
	}
	switch {
	case isPublic && !needsKey, p.passesRulesOf(r.Function):
		return Allow
	case !isPublic && !p.isInternalTo(r.Function) && !p.relaysTo(r.Function):
		return Deny
	case !isPublic && hasPrivateRule(spec, r.Path):
		return Deny
	case !needsKey:
		return Allow
	}
	return decideKey(spec, p.KeyHolder)
}

// decideKey applies SlimFaas/RequireKey. holder is empty without a valid key.
func decideKey(spec *function.Specification, holder string) Decision {
	switch {
	case holder == "":
		return DenyNoKey
	case len(spec.KeyHolders) > 0 && !slices.Contains(spec.KeyHolders, holder):
		return DenyKeyHolder
	}
	return Allow
}

// usesAnyAddress reports whether the principal may call a function outside its own address without being internal. No
// public proxy leads to a stack's port, but a development server does, with its browser's headers.
func (p *Principal) usesAnyAddress() bool { return p.isOperator || p.onStackPort }

// decideConnect decides on a TCP port, where the function's visibility does not matter.
func decideConnect(p *Principal, r Resource) Decision {
	isInternal := !p.ViaTrustedProxy && p.isInternalTo(r.Function)
	isAdmittedPod := r.AllowNamespace && r.Function != nil && r.Function.IsNamespacePod(p.Addr)
	return allowIf(isInternal || isAdmittedPod || anyPrefixContains(r.AllowFrom, p.Addr))
}

// decideStoredCall requires the same permission and key as making the call.
func decideStoredCall(p *Principal, r Resource) Decision {
	switch {
	case p.passesRulesOf(r.Function):
		return Allow
	case r.HasPrivatePath:
		return Deny
	case r.IsStreamDelivery: // it is not the call of any external caller, and its stream may be private
		return Deny
	}
	return decideCall(p, r)
}

// requireKeyIfExternal admits everyone, but external callers only with a key if the edge has keys. If f is nil, it is
// enough to be internal in any namespace.
func requireKeyIfExternal(p *Principal, f Function) Decision {
	if !p.lacksKey() || p.isInternalTo(f) {
		return Allow
	}
	if f == nil && p.isTrustedReplica() {
		return Allow
	}
	return DenyNoKey
}

func decideSubscriber(p *Principal, r Resource) Decision {
	if r.Function == nil {
		return Deny
	}
	subscription, isSubscribed := r.Function.Spec().Subscription(r.Event)
	switch {
	case !isSubscribed:
		return Deny
	case !p.reaches(r.Function):
		return DenyOtherNamespace
	case p.passesRulesOf(r.Function):
		return Allow
	case subscription.Visibility != function.Public && !p.isInternalTo(r.Function):
		return Deny
	}
	return DecideEventDelivery(r.Function.Spec(), r.Event, r.Path, p.Publisher(!p.isInternalTo(r.Function)))
}

// DecideEventDelivery applies a subscriber's own rules to an event that its subscription has admitted.
func DecideEventDelivery(spec *function.Specification, event, path string, publisher *wire.Publisher) Decision {
	return decidePublisher(spec, path, publisher, slices.Contains(spec.EventsWithoutPrefix, event))
}

// decidePublisher keeps events and stream messages from leading past a function's private paths, its keys, or a login
// at its host name. A subscription that says Public: waives the last two.
func decidePublisher(spec *function.Specification, path string, publisher *wire.Publisher, lacksPrefix bool) Decision {
	keys := publisher.GetKeys()
	switch {
	case !publisher.GetExternal() && !publisher.GetForwarded():
		return Allow
	case spec.IsExplicitlyPrivate(path):
		return DenyPrivatePath
	case !lacksPrefix, keys == nil:
		return Allow
	case spec.RequireKey:
		return decideKey(spec, keys.GetHolder())
	case !spec.HasOwnHost, !publisher.GetExternal(), keys.GetHolder() != "", keys.GetUsesAnyAddress():
		return Allow
	}
	return DenyOtherAddress
}

// RefusesPublisher reports whether the decision on an event or a stream message is due to the subscriber's keys or
// host name.
func (d Decision) RefusesPublisher() bool {
	return d == DenyNoKey || d == DenyKeyHolder || d == DenyOtherAddress
}

// decideStore decides on data and streams, which are for internal callers unless a setting makes them public.
func decideStore(p *Principal, isPublic bool) Decision {
	if isPublic {
		return requireKeyIfExternal(p, nil)
	}
	return allowIf(p.isInternalToAny())
}

func decideData(p *Principal, r Resource) Decision {
	decision := decideStore(p, p.settings.PublicData)
	if decision != Allow || r.Namespace == "" || p.isInternal {
		return decision
	}
	return allowIf(slices.Contains(p.trustingNamespaces(), r.Namespace))
}

func maySee(p *Principal, action Action, f Function) bool {
	switch action {
	case SeeVersion:
		return p.onInternalPort || p.isInternal || p.isOperator
	case SeeReplicaCount:
		if f != nil && f.Spec().DefaultVisibility == function.Public {
			return true
		}
		return maySee(p, SeeSettings, f)
	case SeeScaling:
		if p.isInternalTo(f) {
			return true
		}
		return maySee(p, SeeVersion, f) && maySee(p, SeeReplicaCount, f)
	case SeeSettings:
		return p.isOperator || p.isInternalTo(f)
	case SeeDependencies:
		return p.isOperator || p.isInternal
	case SeeFailures:
		return p.isInternal
	case SeeOutput:
		return maySee(p, SeeSettings, f) || maySee(p, SeeFailures, f)
	case SeeInternalPort:
		return p.isOperator && p.Addr.IsLoopback()
	case SeeRunResults: // the list needs no key, but the runs of every job in it do
		return p.operates() || p.isInternal || !p.lacksKey()
	case SeeRunOutput:
		return p.isOperator
	default:
		return false
	}
}
