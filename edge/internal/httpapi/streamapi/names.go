package streamapi

import (
	"cmp"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/environment"
)

// addressStream prepares a request for the queue's leader, which knows the streams and so resolves their names. If ok
// is false, it has written the error response.
func (s *Routes) addressStream(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) (ok bool) {
	name, namespace, isValid := streams.SplitName(info.Name)
	switch {
	case !isValid:
		streams.WriteProblem(w, streams.InvalidName())
		return false
	case namespace != "":
		return s.api.AddressTo(w, r, info, access.Target{Namespace: namespace})
	}
	functions := s.api.Functions
	if !functions.AwaitsPods() || info.Caller.Namespace() != "" {
		return true
	}
	// The edge knows the streams only as far as annotations show them.
	var candidates []string
	for _, f := range functions.All() {
		if _, isSubscribed := f.Spec().StreamSubscription(name); isSubscribed {
			candidates = append(candidates, f.Namespace())
		}
	}
	rules := functions.NamespaceRules()
	unassigned, _ := rules.Resolve(environment.Published, "", candidates)
	_, ok = s.api.AwaitEnvironment(w, r, info, func(namespace string) bool {
		inside, _ := rules.Resolve(environment.Published, namespace, candidates)
		return cmp.Or(inside, namespace) != cmp.Or(unassigned, rules.DefaultNamespace())
	})
	return ok
}

// subscriberName returns the table's name for the function in a stream's path. A short name means the one in the
// stream's namespace. Where the request does not show that, the queue's leader completes the name.
func (s *Routes) subscriberName(info *httpapi.RequestInfo, name string) string {
	functions := s.api.Functions
	if !functions.NamespaceRules().AreApart {
		return s.api.CanonicalFunctionName(name)
	}
	f, isFullName := functions.GetByFullName(name)
	_, named := environment.Published.Split(info.Name)
	if namespace := cmp.Or(named, functions.NamespaceOf(info.Caller.Addr)); !isFullName && namespace != "" {
		f, _ = functions.ResolveShortName(name, namespace, replica.Any)
	}
	if f == nil {
		return name
	}
	return f.Name()
}
