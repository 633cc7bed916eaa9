// Package environment decides which Kubernetes namespace a short name means: the caller's, unless the caller names
// another. Functions, workers, jobs, events and streams all use Rules.Resolve.
//
// An environment is a namespace that is annotated, or has an annotated workload or CronJob. Each of its pods belongs to
// it. Every other caller is an unassigned caller, whose namespace is "". A namespace selects among namesakes, and
// grants nothing.
//
// If a default namespace is set, an unassigned caller's short name means that one or SlimFaas's own. The latter's
// events, streams, jobs and workers count if the default namespace has none of that name, and its functions and workers
// take precedence over a Deployment or StatefulSet there. Such a workload is not meant by a pod of a third namespace,
// unless its request has X-Forwarded-For.
//
// Without a default namespace, the short name of a Deployment or StatefulSet means only the one in SlimFaas's own
// namespace. Any other short name means that namespace if it has the name, and otherwise the only one that has it.
// Previews, and what the caller may not use, are left out.
//
// If namespaces trust each other, a function's short name means SlimFaas's own namespace. A job's means the caller's,
// else SlimFaas's own, else the only one that has it.
//
// An event's own name may contain "@". A subscription with that exact name takes precedence, unless it would take the
// event from the named namespace to a third one.
//
// The price is that the meaning of a short name depends on the caller's address, which Kubernetes reports only after a
// pod has started, so edges hold unknown callers meanwhile, and refuse them if that takes too long. A header cannot
// replace the address, because a front end passes on the headers of its visitors.
package environment

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The leading scaler publishes these records on Kubernetes, those of environments only while it keeps namespaces apart.
// They are named like those of jobs, which no release takes for functions.
const (
	// RulesRecord names the record that holds the Rules.
	RulesRecord = "job//namespaces"
	// RecordPrefix, followed by its namespace, names the record that lists the pods of an environment.
	RecordPrefix = "job//environment/"
	// AddressesRecord names the record that holds the wire.UnassignedAddresses.
	AddressesRecord = "job//unassigned-addresses"
)

// NewPodTimeout is how long after a pod was scheduled edges refuse the short names of callers that may be that pod.
// One that still has no address then is probably stuck before its start.
const NewPodTimeout = 5 * time.Minute

// Rules holds what Resolve must know about an installation. With the zero value, a short name means the same in every
// namespace, as with one watched namespace or with namespaces that trust each other.
type Rules struct {
	// AreApart is true if several namespaces are watched, and they do not trust each other.
	AreApart bool
	// Own is the namespace in which SlimFaas runs. Default is the one that unassigned callers mean, or empty if none is
	// set.
	Own, Default string
	// OwnIsEnvironment is true if Own has an annotated workload or CronJob.
	OwnIsEnvironment bool
	// Previews lists, sorted, the namespaces that an unassigned caller's short name never means.
	Previews []string
	// Environments lists, sorted, the other environments. A deleted one is missing, though its streams and workers' names
	// may remain.
	Environments []string
}

// RulesOf decodes the record named RulesRecord, which may be nil or deleted.
func RulesOf(record *wire.FunctionRecord) Rules {
	rules := record.GetNamespaceRules()
	if rules == nil {
		return Rules{}
	}
	return Rules{
		AreApart:         !rules.GetAreJoined(),
		Own:              record.GetOwnNamespace(),
		Default:          rules.GetDefaultNamespace(),
		OwnIsEnvironment: rules.GetOwnIsEnvironment(),
		Previews:         rules.GetPreviews(),
		Environments:     rules.GetEnvironments(),
	}
}

// DefaultNamespace returns the namespace that unassigned callers prefer.
func (r Rules) DefaultNamespace() string { return cmp.Or(r.Default, r.Own) }

// Shared returns the namespace whose workers, jobs and streams serve all others, or "". It is SlimFaas's own, if that
// is no environment.
func (r Rules) Shared() string {
	if !r.AreApart || r.OwnIsEnvironment {
		return ""
	}
	return r.Own
}

// IsOpenToUnassigned reports whether an unassigned caller's short name can mean a namespace. If a default one is set, a
// name that is missing there, even for a moment, must not move to another environment.
func (r Rules) IsOpenToUnassigned(namespace string) bool {
	if _, isPreview := slices.BinarySearch(r.Previews, namespace); isPreview {
		return false
	}
	return !r.AreApart || r.Default == "" || namespace == r.Default || namespace == r.Own
}

// A Kind says how a name is used.
type Kind uint8

// The kinds of names.
const (
	// Called is the name of a function, worker or job.
	Called Kind = iota
	// Published is the name of an event or stream. The workers of the shared namespace listen to such a name beside an
	// environment, so they never take its place.
	Published
)

// Resolve returns the namespace that a short name means to a caller, given the namespaces in which the caller may use
// that name. They may be unsorted and repeated. If it means none, namespace is empty, and ambiguous lists the
// namespaces among which the caller must choose, if there are several.
func (r Rules) Resolve(kind Kind, caller string, candidates []string) (namespace string, ambiguous []string) {
	shared := r.Shared()
	switch {
	case caller != "" && slices.Contains(candidates, caller):
		return caller, nil
	case caller == "" || !r.AreApart:
	case caller == shared && kind == Called: // a job run there is an unassigned caller
	case shared != "" && slices.Contains(candidates, shared):
		return shared, nil
	default:
		return "", nil
	}
	eligible := slices.DeleteFunc(slices.Clone(candidates), func(ns string) bool { return !r.IsOpenToUnassigned(ns) })
	slices.Sort(eligible)
	eligible = slices.Compact(eligible)
	if kind == Published && len(eligible) > 1 {
		eligible = slices.DeleteFunc(eligible, func(ns string) bool { return ns == shared })
	}
	existing := slices.DeleteFunc(slices.Clone(eligible), func(ns string) bool {
		_, exists := slices.BinarySearch(r.Environments, ns)
		return !exists
	})
	switch {
	case slices.Contains(eligible, r.DefaultNamespace()):
		return r.DefaultNamespace(), nil
	case slices.Contains(eligible, shared):
		return shared, nil
	case len(eligible) == 1:
		return eligible[0], nil
	case len(existing) == 1: // what a deleted namespace has left makes nothing ambiguous
		return existing[0], nil
	case len(eligible) == 0:
		return "", nil
	}
	return "", eligible
}

// Qualify returns the full form of a name: NAME.NAMESPACE if it is called, and NAME@NAMESPACE if it is published.
func (k Kind) Qualify(name, namespace string) string { return name + k.separator() + namespace }

// Split is the inverse of Qualify. If name does not end in a valid namespace, it returns name and "".
func (k Kind) Split(name string) (shortName, namespace string) {
	shortName, namespace, found := strings.CutLast(name, k.separator())
	if !found || shortName == "" || !IsValidNamespace(namespace) {
		return name, ""
	}
	return shortName, namespace
}

func (k Kind) separator() string {
	if k == Published {
		return "@"
	}
	return "."
}

// maxListedForms limits the full forms in a message.
const maxListedForms = 5

// Forms lists the full forms of an ambiguous name for a message, such as "paid@shop or paid@blog".
func (k Kind) Forms(name string, namespaces []string) string {
	var forms []string
	for _, namespace := range namespaces[:min(len(namespaces), maxListedForms)] {
		forms = append(forms, k.Qualify(name, namespace))
	}
	if len(namespaces) > maxListedForms {
		forms = append(forms, "another")
	}
	return strings.Join(forms, " or ")
}

// ExplainAmbiguous returns the detail of the 409 for an ambiguous name. noun is "job" or the like.
func (k Kind) ExplainAmbiguous(noun, name string, namespaces []string) string {
	return "The " + noun + " name " + name + " is ambiguous. Add the namespace: " + k.Forms(name, namespaces) +
		". Or set SCALER_DEFAULT_NAMESPACE to the one that unassigned callers, such as webhooks, mean."
}

// maxNamespaceLength is the limit of Kubernetes.
const maxNamespaceLength = 63

// IsValidNamespace reports whether Kubernetes accepts name for a namespace.
func IsValidNamespace(name string) bool {
	isForbidden := func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' }
	return name != "" && len(name) <= maxNamespaceLength && name[0] != '-' && name[len(name)-1] != '-' &&
		!strings.ContainsFunc(name, isForbidden)
}
