package streamapi

import (
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// isNamespace reports whether a namespace has anything of SlimFaas, so that a typo creates no stream.
func (a *API) isNamespace(namespace string) bool {
	if _, isEnvironment := a.Table.Get(environment.RecordPrefix + namespace); isEnvironment {
		return true
	}
	return slices.ContainsFunc(a.Table.All(), func(e *functiontable.Entry) bool {
		return e.Record.GetNamespace() == namespace || e.Record.GetOwnNamespace() == namespace
	})
}

// resolveForPublisher returns the stream to which a caller publishes under a name.
func (a *API) resolveForPublisher(name string, caller *wire.StreamCaller) (target streams.Target) {
	mayUse := func(scope api.Scope) bool { return api.MayPublish(caller, scope) }
	a.Streams.View(func(_ *fsm.Machine, d streams.Directory) { target = d.Resolve(name, caller, mayUse, a.isNamespace) })
	return target
}

func refuseAmbiguous(name string, namespaces []string) error {
	return refuse(problem.FromCode(wire.Code_CODE_CONFLICT,
		environment.Published.ExplainAmbiguous("stream", name, namespaces)))
}

// resolveStream sets r.storedName for a request that reads or administers one stream.
func (r *request) resolveStream() (err error) {
	name, caller := r.GetStream(), r.GetCaller()
	r.Streams.View(func(m *fsm.Machine, d streams.Directory) {
		isUnassigned := d.EnvironmentOf(caller) == "" || caller.GetOperator()
		if s := fsm.StateOf[*stream.State](m).Stream(name); s != nil && isUnassigned &&
			api.MayRead(caller, scopeOf(s.Info())) {
			r.storedName = name // as in the caller's list
			return
		}
		target := d.Resolve(name, caller, func(scope api.Scope) bool { return api.MayRead(caller, scope) }, r.isNamespace)
		r.storedName = target.Name
		isDeletion := r.GetOperation() == wire.StreamOperation_STREAM_OPERATION_DELETE
		switch {
		case len(target.Ambiguous) > 0:
			err = refuseAmbiguous(name, target.Ambiguous)
		case isDeletion && target.Audience != nil && target.Name != name && api.MayAdminister(caller, target.Scope):
			err = refuse(problem.FromCode(wire.Code_CODE_CONFLICT, "Nothing was changed: other namespaces share this "+
				"stream. To delete it for all of them, use the name "+target.Name+"."))
		}
	})
	return err
}

// listedName returns the name under which the caller sees a stream. It may be used only within viewState.
func (r *request) listedName(s *stream.Stream) string {
	name, _ := r.directory.ListedName(s, r.GetCaller())
	return name
}

// subscriberName returns the table's name for the function in the request's path. A short name that the edge has left
// means the function in the stream's namespace, or else a worker in the shared one.
func (r *request) subscriberName() string {
	name := string(r.GetItem())
	if _, exists := r.Table.Get(name); exists {
		return name
	}
	var namespaces []string
	r.Streams.View(func(m *fsm.Machine, d streams.Directory) {
		if s := fsm.StateOf[*stream.State](m).Stream(r.storedName); s != nil {
			namespaces = d.UsersOf(s)
		}
	})
	rules := r.Table.NamespaceRules()
	lacksFunction := func(namespace string) bool {
		_, exists := r.Table.Get(environment.Called.Qualify(name, namespace))
		return !exists
	}
	if namespaces = slices.DeleteFunc(namespaces, lacksFunction); len(namespaces) == 1 {
		return environment.Called.Qualify(name, namespaces[0])
	}
	namespaces = slices.DeleteFunc(append(namespaces, rules.Own), lacksFunction)
	if namespace, _ := rules.Resolve(environment.Published, "", namespaces); namespace != "" {
		return environment.Called.Qualify(name, namespace)
	}
	return name
}

// NameProblems returns the streams that several environments share, and the short names that unassigned publishers get
// 409 for.
func (a *API) NameProblems() (shared, ambiguous []*wire.NameInNamespaces) {
	sharedNamespace := a.Table.NamespaceRules().Shared()
	a.Streams.View(func(m *fsm.Machine, d streams.Directory) {
		isChecked := map[string]bool{}
		for _, s := range fsm.StateOf[*stream.State](m).Streams() {
			users := slices.DeleteFunc(d.UsersOf(s), func(namespace string) bool { return namespace == sharedNamespace })
			if len(users) > 1 {
				shared = append(shared, &wire.NameInNamespaces{Noun: "stream", Name: s.Name(), Namespaces: users})
			}
			name := stream.ShortName(s.Name())
			if isChecked[name] {
				continue
			}
			isChecked[name] = true
			if namespaces := d.AmbiguousAmong(name); len(namespaces) > 0 {
				ambiguous = append(ambiguous, &wire.NameInNamespaces{Noun: "stream", Name: name, Namespaces: namespaces})
			}
		}
	})
	return shared, ambiguous
}
