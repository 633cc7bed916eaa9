package jobapi

import (
	"cmp"
	"context"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// jobRef is the job that a request's URL names.
type jobRef struct {
	requested string // as in the URL, in lower case
	resolved  string // what to ask the queue for
	keyName   string // see wire.JobMatch
}

// resolveJob finds the job that the URL's name means to the caller. On failure it writes the response. It grants
// nothing: the queue authorizes the request that follows.
func (j Routes) resolveJob(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) (ref jobRef, ok bool) {
	action := info.Action(r.Method)
	name, match, ok := j.lookUpName(w, r, info, action)
	var isOutdated bool
	if match != nil {
		isOutdated, ok = j.awaitNamespace(w, r, info, name, match)
	}
	if ok && isOutdated {
		name, match, ok = j.lookUpName(w, r, info, action)
	}
	switch {
	case !ok:
		return ref, false
	case isHidden(match) && !j.checkKeyForOtherNamespace(w, r, info):
		return ref, false
	case len(match.GetCandidates()) > 0:
		var namespaces []string
		for _, candidate := range match.GetCandidates() {
			namespaces = append(namespaces, job.NamespaceOf(nil, candidate))
		}
		httpapi.RefuseAmbiguous(w, environment.Called.ExplainAmbiguous("job", name, namespaces))
		return ref, false
	case match.GetHasNamesakes() && match.GetJob() == "":
		httpapi.Refuse(w, validate.NotFound())
		return ref, false
	}
	ref = jobRef{requested: name, resolved: cmp.Or(match.GetJob(), name), keyName: cmp.Or(match.GetKeyName(), name)}
	isDefaultJob := job.ShortName(ref.resolved) != job.ShortName(name)
	if isDefaultJob && r.Method != http.MethodPost && !match.GetHasNamesakes() {
		ref.resolved = name // also lists what a removed job of that name has left
	}
	if namespace := j.confiningNamespace(info); isHidden(match) && namespace != "" && job.ShortName(name) == name {
		// The queue knows the namespace only of internal callers, and would take this one for an unassigned caller.
		ref.resolved = job.QualifiedName(name, namespace)
	}
	return ref, true
}

// confiningNamespace returns the caller's environment, or "" if its short names may mean the jobs of others.
func (j Routes) confiningNamespace(info *httpapi.RequestInfo) string {
	rules, namespace := j.api.Functions.NamespaceRules(), info.Caller.Namespace()
	if !rules.AreApart || namespace == rules.Shared() {
		return ""
	}
	return namespace
}

// awaitNamespace waits while the caller may be a new pod, to which the name means another job. It reports whether the
// name must be looked up again. If ok is false, it has written the error response.
func (j Routes) awaitNamespace(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, name string, match *wire.JobMatch,
) (isOutdated, ok bool) {
	switch {
	case job.ShortName(name) != name:
		return false, true
	case j.api.Functions.NamespaceRules().AreApart:
		unassigned := job.NamespaceOf(nil, match.GetJob())
		if unassigned != "" && unassigned == j.api.Functions.NamespaceRules().Shared() && !match.GetHasNamesakes() {
			return false, true
		}
		return j.api.AwaitEnvironment(w, r, info, func(namespace string) bool { return namespace != unassigned })
	case match.GetHasNamesakes():
		j.api.AwaitAddress(r, info)
	}
	return match.GetHasNamesakes(), true
}

// isHidden reports whether the queue knows no job of that name that the caller may use.
func isHidden(match *wire.JobMatch) bool {
	return match != nil && match.GetJob() == "" && len(match.GetCandidates()) == 0
}

// checkKeyForOtherNamespace responds with 401 and returns false if a job is hidden from a replica only because it has
// sent no API key. That reveals nothing, because the list of jobs needs no key.
func (j Routes) checkKeyForOtherNamespace(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) bool {
	action := info.Action(r.Method)
	if _, neighbor := info.Caller.JobCaller(action); !neighbor.GetLockedOut() {
		return true
	}
	_, listed, ok := j.lookUpName(w, r, info, access.ListJobs)
	if !ok || isHidden(listed) {
		return ok
	}
	httpapi.RefuseAccess(w, action, access.DenyNoKey)
	return false
}

// checkName validates the name in the URL of one run or schedule, whose ID tells namesakes apart. On failure it writes
// the response.
func (j Routes) checkName(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) (name string, ok bool) {
	if name, err := job.ParseName(info.Name); err == nil {
		return name, true
	}
	name, _, ok = j.lookUpName(w, r, info, info.Action(r.Method))
	return name, ok
}

// lookUpName asks the queue about the URL's name. match is nil if jobs have no namespaces there. Only the names of
// job.ParseName are valid then, because the queue would run the default job for any other.
func (j Routes) lookUpName(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, action access.Action,
) (name string, match *wire.JobMatch, ok bool) {
	name, err := job.ParseReference(info.Name)
	if err == nil {
		ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
		defer cancel()
		request := &wire.ListJobsRequest{Lookup: info.Caller.JobLookup(name)}
		request.CallerKind, request.Neighbor = info.Caller.JobCaller(action)
		response, err := j.Queue.ListJobs(ctx, request)
		if err != nil {
			var problems httpapi.QueueProblems
			if r.Method == http.MethodPost || r.Method == http.MethodDelete {
				problems.Unreachable = problem.FromCode(wire.Code_CODE_UNAVAILABLE,
					"Nothing was changed: "+httpapi.ReasonUnreachable)
			}
			j.writeQueueError(w, problems, err)
			return "", nil, false
		}
		match = response.GetMatch()
	}
	if err == nil && match == nil {
		_, err = job.ParseName(info.Name)
	}
	if err != nil {
		httpapi.WriteBadRequest(w, "The "+err.Error()+".")
	}
	return name, match, err == nil
}
