package streams

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A Directory says which stored stream a name means, for subscribers, publishers and readers alike. It is pure, and
// valid only while the machine does not change.
//
// In a namespace, NAME means the first of:
//
//  1. NAME@NAMESPACE, if it exists.
//  2. NAME, if the namespace uses it, or namespaces are not apart, or a queue node does not know stream.Version5.
//  3. A new NAME@NAMESPACE.
//
// So a stream is never renamed, and stays shared between the namespaces that shared it, until it is removed.
type Directory struct {
	state       *stream.State
	rules       environment.Rules
	kindVersion uint8
}

// View calls read with the current state and its directory.
func (s *Service) View(read func(*fsm.Machine, Directory)) {
	d := Directory{rules: s.config.Table.NamespaceRules(), kindVersion: s.config.Node.KindVersion(stream.Kind.Name)}
	s.config.Node.View(func(m *fsm.Machine) {
		d.state = fsm.StateOf[*stream.State](m)
		read(m, d)
	})
}

// recorded returns a namespace in the form in which streams record it, while namespaces are apart.
func (d Directory) recorded(namespace string) string {
	if namespace == d.rules.Own {
		return ""
	}
	return namespace
}

// UsersOf returns the namespaces for which a stream's short name means that stream.
func (d Directory) UsersOf(s *stream.Stream) []string {
	if _, namespace := environment.Published.Split(s.Name()); namespace != "" {
		return []string{namespace}
	}
	return slices.DeleteFunc(d.bareUsers(s), func(namespace string) bool {
		return d.state.Stream(environment.Published.Qualify(s.Name(), namespace)) != nil
	})
}

// bareUsers returns the real namespaces that use a stream whose name has none. A public stream that is only read on
// request shows no user, and counts as the default namespace's.
func (d Directory) bareUsers(s *stream.Stream) []string {
	namespaces := s.Users()
	if len(namespaces) == 0 {
		return []string{d.rules.DefaultNamespace()}
	}
	for i := range namespaces {
		namespaces[i] = cmp.Or(namespaces[i], d.rules.Own)
	}
	return namespaces
}

// nameIn returns the stored name that a short name has in a namespace. The stream need not exist.
func (d Directory) nameIn(namespace, shortName string) string {
	qualified := environment.Published.Qualify(shortName, namespace)
	if d.state.Stream(qualified) != nil {
		return qualified
	}
	bare := d.state.Stream(shortName)
	isUsed := bare != nil && slices.Contains(d.bareUsers(bare), namespace)
	if isUsed || !d.rules.AreApart {
		return shortName
	}
	return qualified
}

// hasNodeBefore reports whether a queue node is known to lack a version of stream.Kind. While that is unknown, nothing
// is proposed.
func (d Directory) hasNodeBefore(version uint8) bool {
	return d.kindVersion > 0 && d.kindVersion < version
}

func scopeOf(s *stream.Stream) api.Scope {
	namespace, isPrivate := s.Owner()
	return api.Scope{Private: isPrivate, Namespace: namespace}
}

// resolveForUnassigned returns the namespace that a short name means to an unassigned caller, given the streams that it
// may use.
func (d Directory) resolveForUnassigned(
	shortName string, mayUse func(api.Scope) bool,
) (namespace string, ambiguous []string) {
	var candidates []string
	for _, s := range d.state.Namesakes(shortName) {
		if mayUse(scopeOf(s)) {
			candidates = append(candidates, d.UsersOf(s)...)
		}
	}
	return d.rules.Resolve(environment.Published, "", candidates)
}

func isPublic(scope api.Scope) bool { return !scope.Private }

// AmbiguousAmong returns the namespaces among which an external publisher of a short name must choose, if several.
func (d Directory) AmbiguousAmong(shortName string) []string {
	_, ambiguous := d.resolveForUnassigned(shortName, isPublic)
	return ambiguous
}

// SubscribedName returns the stored name of the stream that a function's declaration means. storedName is the
// function's, and namespace its real one.
func (d Directory) SubscribedName(storedName, namespace string, wanted function.StreamSubscription) string {
	name := d.nameIn(namespace, wanted.Name)
	own, bare := d.state.Stream(name), d.state.Stream(wanted.Name)
	if own == nil && bare != nil && bare.IsDeclaredBy(storedName) {
		return wanted.Name // its subscription has no namespace yet, because namespaces trusted each other
	}
	// A worker in the shared namespace gets what unassigned callers publish.
	isShared := namespace != "" && namespace == d.rules.Shared()
	if isShared && wanted.Visibility == function.Public && (own == nil || isPublic(scopeOf(own))) {
		if unassigned, _ := d.resolveForUnassigned(wanted.Name, isPublic); unassigned != "" {
			return d.nameIn(unassigned, wanted.Name)
		}
	}
	return name
}

// A Target is the stream that a request names.
type Target struct {
	// Name is the stored name. It is empty if the request names no namespace in which a stream could exist.
	Name string
	// Exists is true if the stream does. Scope is otherwise that with which publishing would create it.
	Exists bool
	Scope  api.Scope
	// Audience is not nil if other environments share the stream. See stream.AudienceIncludes.
	Audience *string
	// Ambiguous lists the namespaces among which the caller must choose, if there are several.
	Ambiguous []string
}

// EnvironmentOf returns the namespace that a caller's short names mean, or "" for an unassigned caller.
func (d Directory) EnvironmentOf(caller *wire.StreamCaller) string {
	if caller.GetEnvironment() == "" && caller.GetInNamespace() {
		return cmp.Or(caller.GetNamespace(), d.rules.Own)
	}
	return caller.GetEnvironment()
}

// Resolve returns the stream that NAME or NAME@NAMESPACE means to a caller. mayUse says which streams count for an
// unassigned caller. isNamespace reports whether a namespace has anything of SlimFaas.
func (d Directory) Resolve(
	name string, caller *wire.StreamCaller, mayUse func(api.Scope) bool, isNamespace func(string) bool,
) Target {
	shortName, named := environment.Published.Split(name)
	namesakes := d.state.Namesakes(shortName)
	if !d.rules.AreApart && named == "" && len(namesakes) == 1 && namesakes[0].Name() == name {
		return Target{Name: name, Exists: true, Scope: scopeOf(namesakes[0])}
	}
	namespace := d.EnvironmentOf(caller)
	switch {
	case named != "" && d.state.Stream(name) == nil && !isNamespace(named):
		return Target{}
	case named != "":
		return d.targetIn(named, shortName, caller)
	case d.rules.AreApart && namespace != "":
		return d.addSharedAudience(d.targetIn(d.resolveForPod(namespace, shortName, mayUse), shortName, caller))
	case !d.rules.AreApart && d.state.Stream(d.nameIn(namespace, shortName)) != nil:
		return d.targetIn(namespace, shortName, caller)
	}
	namespace, ambiguous := d.resolveForUnassigned(shortName, mayUse)
	if len(ambiguous) > 0 {
		return Target{Ambiguous: ambiguous}
	}
	return d.addSharedAudience(d.targetIn(cmp.Or(namespace, d.rules.DefaultNamespace()), shortName, caller))
}

// resolveForPod returns the namespace in which a pod's short name means a stream, or would create one.
func (d Directory) resolveForPod(caller, shortName string, mayUse func(api.Scope) bool) string {
	var candidates []string
	for _, namespace := range []string{caller, d.rules.Own} {
		if s := d.state.Stream(d.nameIn(namespace, shortName)); s != nil && (namespace == caller || mayUse(scopeOf(s))) {
			candidates = append(candidates, namespace)
		}
	}
	namespace, _ := d.rules.Resolve(environment.Published, caller, candidates)
	return cmp.Or(namespace, caller)
}

// addSharedAudience lets the workers of the shared namespace get a message for an environment too.
func (d Directory) addSharedAudience(target Target) Target {
	switch {
	case target.Audience == nil || *target.Audience == "" || d.rules.Shared() == "":
	case !slices.Contains(d.state.Stream(target.Name).Users(), ""):
	default:
		target.Audience = new(*target.Audience + stream.AndOwn)
	}
	return target
}

func (d Directory) targetIn(namespace, shortName string, caller *wire.StreamCaller) Target {
	target := Target{Name: d.nameIn(namespace, shortName)}
	s := d.state.Stream(target.Name)
	if s == nil {
		target.Scope = api.Scope{Private: !caller.GetCreatesPublic(), Namespace: caller.GetNamespace()}
		if d.rules.AreApart {
			target.Scope.Namespace = d.recorded(namespace)
		}
		return target
	}
	target = Target{Name: s.Name(), Exists: true, Scope: scopeOf(s)}
	isOther := func(user string) bool {
		user = cmp.Or(user, d.rules.Own)
		return user != namespace && user != d.rules.Shared()
	}
	if d.rules.AreApart && s.Name() == shortName && slices.ContainsFunc(s.Users(), isOther) {
		target.Audience = new(d.recorded(namespace))
	}
	return target
}

// ListedName returns the name under which a caller sees a stream: the short one where that means it, so that an
// application sees the same in each environment. ok is false if the stream is another environment's.
func (d Directory) ListedName(s *stream.Stream, caller *wire.StreamCaller) (name string, ok bool) {
	namespace, shortName := d.EnvironmentOf(caller), stream.ShortName(s.Name())
	mayRead := func(scope api.Scope) bool { return api.MayRead(caller, scope) }
	switch {
	case namespace == "" || caller.GetOperator():
		return s.Name(), true
	case d.nameIn(d.resolveForPod(namespace, shortName, mayRead), shortName) == s.Name():
		return shortName, true
	}
	return s.Name(), caller.GetInternal() || !d.rules.AreApart
}
