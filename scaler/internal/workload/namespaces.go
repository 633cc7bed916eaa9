package workload

import (
	"maps"
	"reflect"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

var _ orchestrator.NamespaceSink = (*Set)(nil)

// WithheldReason tells users why the functions and jobs of a namespace are missing.
const WithheldReason = "its functions and jobs are not served until the queue has erased a deleted preview of the " +
	"same name, which normally takes under 5s"

// namespaceState holds the Kubernetes Namespaces, and what the queue has recorded of them.
type namespaceState struct {
	byName    map[string]*orchestrator.Namespace
	isCurrent bool // false unless Namespaces are being read
	// firstListed holds the Namespaces that already existed when isCurrent became true.
	firstListed map[string]*orchestrator.Namespace
	// recordedUIDs holds the previews that the queue has recorded, by namespace. It is replaced, never modified.
	recordedUIDs map[string][]string
	changed      notify.Signal
}

// noSettings belongs to a function whose Namespace is not known.
var noSettings = &function.Namespace{}

func (n *namespaceState) settingsOf(namespace string) *function.Namespace {
	if known := n.byName[namespace]; known != nil {
		return &known.Settings
	}
	return noSettings
}

// ResetNamespaces implements orchestrator.NamespaceSink.
func (s *Set) ResetNamespaces(byName map[string]*orchestrator.Namespace, isCurrent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range byName {
		s.logMistakes(n)
	}
	if !s.namespaces.isCurrent {
		s.namespaces.firstListed = maps.Clone(byName)
	}
	s.namespaces.byName = byName
	s.namespaces.isCurrent = isCurrent
	s.applyNamespaces()
}

// NamespaceChanged implements orchestrator.NamespaceSink.
func (s *Set) NamespaceChanged(n *orchestrator.Namespace) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logMistakes(n)
	s.namespaces.byName[n.Name] = n
	s.applyNamespaces()
}

// NamespaceDeleted implements orchestrator.NamespaceSink.
func (s *Set) NamespaceDeleted(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.namespaces.byName, name)
	s.applyNamespaces()
}

func (s *Set) logMistakes(n *orchestrator.Namespace) {
	logged := s.namespaces.settingsOf(n.Name).Mistakes()
	for _, mistake := range n.Settings.Mistakes() {
		if !slices.Contains(logged, mistake) {
			s.log.Warn("namespace configuration warning", "namespace", n.Name, "warning", mistake)
		}
	}
}

// applyNamespaces rebuilds the functions whose Namespace has changed. The caller holds mu.
func (s *Set) applyNamespaces() {
	for key, f := range s.byKey {
		if f.namespaceSettings != s.namespaces.settingsOf(f.Namespace) {
			s.byKey[key] = s.newFunction(f, f.Workload)
		}
	}
	s.namespaces.changed.Send()
	s.invalidateSnapshot()
}

func (f *Function) hasSameNamespaceSettings(other *Function) bool {
	return f.namespaceSettings == other.namespaceSettings ||
		reflect.DeepEqual(f.namespaceSettings, other.namespaceSettings)
}

// ownAnnotations returns the workload's annotations with the final host names, but without its Namespace's defaults.
func (f *Function) ownAnnotations() map[string]string {
	if f.ObjectName == "" {
		return f.Annotations
	}
	return f.namespaceSettings.WithHosts(f.ObjectName, f.Namespace, f.Annotations)
}

// IsInPreview reports whether the function's Kubernetes Namespace is a preview.
func (f *Function) IsInPreview() bool {
	return f.namespaceSettings != nil && f.namespaceSettings.IsPreview
}

// setRecordedPreviews takes the previews from the queue's overrides. The caller holds mu.
func (s *Set) setRecordedPreviews(overrides []*wire.Override) {
	uids := map[string][]string{}
	for _, stored := range overrides {
		if preview, ok := override.ParsePreview(stored.GetFunction()); ok {
			uids[preview.Namespace] = append(uids[preview.Namespace], preview.UID)
		}
	}
	if s.namespaces.recordedUIDs == nil || !maps.EqualFunc(uids, s.namespaces.recordedUIDs, slices.Equal) {
		s.namespaces.recordedUIDs = uids
		s.namespaces.changed.Send()
		s.invalidateSnapshot()
	}
}

// IsWithheld reports whether the functions and jobs of a namespace must not be published. That is so while a deleted
// preview of its name is being erased, because they would get its calls and lose their own. It is also so until the
// Namespace is known, which may have other host names for them.
func (s *Set) IsWithheld(namespace string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isWithheld(namespace)
}

func (s *Set) isWithheld(namespace string) bool {
	if !s.namespaces.isCurrent || namespace == "" || namespace == s.Namespace {
		return false
	}
	n := s.namespaces.byName[namespace]
	if n == nil {
		return true
	}
	return slices.ContainsFunc(s.namespaces.recordedUIDs[namespace], func(uid string) bool { return uid != n.UID })
}

// AwaitsRecordedPreviews reports whether a preview exists, while it is unknown whether it replaces an earlier one.
func (s *Set) AwaitsRecordedPreviews() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.namespaces.recordedUIDs != nil {
		return false
	}
	for _, n := range s.namespaces.byName {
		if n.Settings.IsPreview {
			return true
		}
	}
	return false
}

// Previews returns the cached Namespaces, and the UIDs of the previews that the queue has recorded, both by name. ok is
// false unless both are known.
func (s *Set) Previews() (namespaces map[string]*orchestrator.Namespace, recordedUIDs map[string][]string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := &s.namespaces
	return maps.Clone(n.byName), n.recordedUIDs, n.isCurrent && n.recordedUIDs != nil
}

// PredatesWatch reports whether a Namespace existed before this scaler could read Namespaces. Only then may a scaler
// have served it instead of withholding it.
func (s *Set) PredatesWatch(n *orchestrator.Namespace) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.namespaces.firstListed[n.Name]
	return first != nil && first.UID == n.UID
}

// PreviewsChanged is signalled when the result of Previews or IsWithheld may have changed. It has one receiver.
func (s *Set) PreviewsChanged() notify.Signal { return s.namespaces.changed }

// NamespaceWarnings returns what is wrong with each Namespace, by name.
func (s *Set) NamespaceWarnings() map[string][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	warnings := map[string][]string{}
	for name, n := range s.namespaces.byName {
		texts := n.Settings.Mistakes()
		if s.isWithheld(name) {
			texts = append(texts, WithheldReason)
		}
		if len(texts) > 0 {
			warnings[name] = texts
		}
	}
	return warnings
}
