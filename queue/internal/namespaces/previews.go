package namespaces

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const (
	// recordLifetime is that of the override which records a preview. In effect it never expires.
	recordLifetime = 100 * 365 * 24 * time.Hour
	// settleDelay lets every edge learn that a preview's functions are gone, so that no call arrives after the erasure.
	settleDelay = 2 * time.Second
	// maxRequestDuration is the time after which ChangePreviews starts no further batch.
	maxRequestDuration = time.Second
)

// ChangePreviews serves the leading scaler's request. It leaves the erasures that cannot be finished now to the next.
func (s *Service) ChangePreviews(ctx context.Context, request *wire.ChangePreviewsRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.node.ReadBarrier(ctx); err != nil {
		return err
	}
	var commands []raftcmd.Command
	for _, p := range request.GetAdd() {
		commands = append(commands, raftcmd.SetOverride{
			Function:    previewOf(p).OverrideName(),
			UntilUnixMs: time.Now().Add(recordLifetime).UnixMilli(),
		})
	}
	release, erase := s.sortDeleted(request.GetErase())
	for _, p := range slices.Concat(request.GetRelease(), release) {
		commands = append(commands, deleteOverride(previewOf(p).OverrideName()))
		delete(s.unpublishedSince, previewOf(p))
	}
	for batch := range slices.Chunk(commands, batchSize) {
		if _, _, err := s.node.Propose(ctx, batch); err != nil {
			return err
		}
	}
	var errs []error // one preview's failure does not hold up the others
	deadline := time.Now().Add(maxRequestDuration)
	for _, preview := range erase {
		errs = append(errs, s.erasePreview(ctx, preview, deadline))
	}
	return errors.Join(errs...)
}

func previewOf(p *wire.Preview) override.Preview {
	return override.Preview{
		Namespace: p.GetNamespace(),
		UID:       p.GetUid(),
	}
}

// sortDeleted decides what happens now to the previews whose Namespace is gone. The caller holds mu.
func (s *Service) sortDeleted(deleted []*wire.Preview) (release []*wire.Preview, erase []override.Preview) {
	s.read(func(v *view) {
		recorded := recordedPreviews(v.machine)
		for _, p := range deleted {
			preview := previewOf(p)
			createdAtMs := p.GetSuccessorCreatedUnixMs()
			switch {
			case !slices.Contains(recorded, preview): // a repeated or late request
			// A scaler that could not read Namespaces has served the successor, whose state is now mixed with the preview's.
			case createdAtMs != 0 && v.wasServedAfter(preview.Namespace, createdAtMs):
				s.log.Warn("deleted preview not erased: a namespace that is no preview already uses its name",
					"namespace", preview.Namespace)
				release = append(release, p)
			case s.checkErasable(v, preview.Namespace) != nil:
				delete(s.unpublishedSince, preview)
			case s.unpublishedSince[preview].IsZero():
				s.unpublishedSince[preview] = time.Now()
			case time.Since(s.unpublishedSince[preview]) >= settleDelay:
				erase = append(erase, preview)
			}
		}
	})
	return release, erase
}

// erasePreview erases until nothing is left or the deadline has passed. The caller holds mu.
func (s *Service) erasePreview(ctx context.Context, preview override.Preview, deadline time.Time) error {
	for time.Now().Before(deadline) {
		isDone, err := s.eraseBatch(ctx, preview.Namespace)
		if err != nil {
			return err
		}
		if !isDone {
			continue
		}
		if _, _, err := s.node.Propose(ctx, []raftcmd.Command{deleteOverride(preview.OverrideName())}); err != nil {
			return err
		}
		delete(s.unpublishedSince, preview)
		s.log.Info("deleted preview erased", "namespace", preview.Namespace, "uid", preview.UID)
		break
	}
	return nil
}

func recordedPreviews(m *fsm.Machine) (previews []override.Preview) {
	for _, stored := range m.Overrides() {
		if preview, ok := override.ParsePreview(stored.Function); ok {
			previews = append(previews, preview)
		}
	}
	return previews
}

// OnApplied notices changes of the recorded previews. A nil slice means that anything may have changed.
func (s *Service) OnApplied(_ uint64, changes []fsm.Change) {
	hasChanged := changes == nil
	for i := 0; i < len(changes) && !hasChanged; i++ {
		if changes[i].Topic == fsm.TopicOverride {
			_, hasChanged = override.ParsePreview(changes[i].Override.Function)
		}
	}
	if hasChanged {
		s.keyScopes.Store(nil)
	}
}

// ScopeKey returns the form in which an idempotency key of a namespace is stored. Keys cannot be erased singly, so
// those of a preview depend on its UID. Any other key, and an empty one, is returned unchanged.
func (s *Service) ScopeKey(namespace, key string) string {
	if key == "" || namespace == "" {
		return key
	}
	scopes := s.keyScopes.Load()
	if scopes == nil {
		scopes = &map[string]string{}
		s.node.View(func(m *fsm.Machine) {
			for _, preview := range recordedPreviews(m) {
				(*scopes)[preview.Namespace] += preview.UID
			}
			s.keyScopes.Store(scopes) // inside View, so that it cannot overwrite the effect of a later change
		})
	}
	scope, isPreview := (*scopes)[namespace]
	if !isPreview {
		return key
	}
	sum := sha256.Sum256([]byte(scope + "\x00" + key))
	return hex.EncodeToString(sum[:])
}
