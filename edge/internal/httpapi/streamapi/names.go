package streamapi

import (
	"cmp"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/streams"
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
	s.api.AwaitEnvironment(r, info, func() string { return outsideMeaning(s.api.Functions, name) })
	return true
}

// outsideMeaning returns the namespace that a short name means to outside callers, as far as annotations show it.
func outsideMeaning(functions *replica.Set, name string) string {
	var candidates []string
	for _, f := range functions.All() {
		if _, isSubscribed := f.Spec().StreamSubscription(name); isSubscribed {
			candidates = append(candidates, f.Namespace())
		}
	}
	namespace, _ := functions.NamespaceRules().Resolve(environment.Published, "", candidates)
	return namespace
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
