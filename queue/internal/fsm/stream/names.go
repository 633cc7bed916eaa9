package stream

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
)

// A stream is stored as NAME, or from Version5 on as NAME@NAMESPACE. The queue's leader decides which one a name means.

// ShortName returns a stream's name without its namespace.
func ShortName(name string) string {
	shortName, _ := environment.Published.Split(name)
	return shortName
}

// isValidName reports whether a command of this version may create a stream of this name.
func isValidName(name string, version uint32) bool {
	if version >= Version5 {
		name = ShortName(name)
	}
	return function.ValidStreamName(name)
}

// AndOwn is the suffix that adds the namespace of SlimFaas to an audience. It needs Version5.
const AndOwn = "+"

// AudienceIncludes reports whether a message with this audience is for a namespace, in the form of Access.Namespace.
func AudienceIncludes(audience, namespace string) bool {
	named, includesOwn := strings.CutSuffix(audience, AndOwn)
	return namespace == named || (includesOwn && namespace == "")
}

func (s *State) addName(stream *Stream) {
	name := stream.Name()
	s.byName[name] = stream
	s.byShortName[ShortName(name)] = append(s.byShortName[ShortName(name)], stream)
}

func (s *State) removeName(stream *Stream) {
	shortName := ShortName(stream.Name())
	delete(s.byName, stream.Name())
	isRemoved := func(other *Stream) bool { return other == stream }
	s.byShortName[shortName] = slices.DeleteFunc(s.byShortName[shortName], isRemoved)
	if len(s.byShortName[shortName]) == 0 {
		delete(s.byShortName, shortName)
	}
}

// Namesakes returns the streams with this short name. The result is read-only.
func (s *State) Namesakes(shortName string) []*Stream { return s.byShortName[shortName] }

// Name returns the name under which the stream is stored.
func (s *Stream) Name() string { return s.record.GetName() }

// Owner returns the namespace of a private stream, in the form of Access.Namespace.
func (s *Stream) Owner() (namespace string, isPrivate bool) {
	return s.record.GetNamespace(), s.record.GetPrivate()
}

// Users returns the sorted namespaces that use the stream, in the form of Access.Namespace: the owner of a private
// stream, or those with a subscription to a public one.
func (s *Stream) Users() (namespaces []string) {
	if owner, isPrivate := s.Owner(); isPrivate {
		return []string{owner}
	}
	for _, sub := range s.subscriptions {
		namespaces = append(namespaces, sub.record.GetSettings().GetNamespace())
	}
	slices.Sort(namespaces)
	return slices.Compact(namespaces)
}

// IsDeclaredBy reports whether the function with this stored name has subscribed itself to the stream.
func (s *Stream) IsDeclaredBy(function string) bool {
	sub, _ := s.findSubscription(function)
	return sub != nil && sub.record.GetSettings().GetDeclared()
}
