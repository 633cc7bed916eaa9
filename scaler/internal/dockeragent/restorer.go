package dockeragent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

// restorer sends the requests that keep the marker container and create pruned containers again. It is safe for
// concurrent use.
type restorer struct {
	engine    *engine.Client
	log       *slog.Logger
	namespace string

	// unverified is held from the creation of a container until its volumes and image are known to be the old ones.
	unverified sync.RWMutex
}

// awaitVerification returns once every container that exists by now is verified or removed.
func (r *restorer) awaitVerification() {
	r.unverified.RLock()
	defer r.unverified.RUnlock()
}

// listMarkers returns the IDs of an installation's markers.
func listMarkers(ctx context.Context, e *engine.Client, namespace string) ([]string, error) {
	list, err := e.ListByLabels(ctx, label.PruneMarker+"="+namespace)
	return idsOf(list), err
}

// createMarker creates a container that is never started. It has the image of own, which no prune can remove.
func (r *restorer) createMarker(ctx context.Context, own *container.InspectResponse) error {
	tmpfs := map[string]string{}
	for dir := range own.Config.Volumes { // each prune would leave an anonymous volume behind
		tmpfs[dir] = ""
	}
	_, err := r.engine.CreateContainer(ctx, &engine.ContainerSpec{
		FallbackImage: own.Config.Image,
		Options: client.ContainerCreateOptions{
			Name: "slimfaas-prune-marker-" + r.namespace,
			Config: &container.Config{
				Image:      own.Image,
				Entrypoint: []string{"/never-started"},
				Labels:     map[string]string{label.PruneMarker: r.namespace},
			},
			HostConfig: &container.HostConfig{NetworkMode: "none", Tmpfs: tmpfs},
		},
	})
	return err
}

// restore creates a container again that p has removed, and adds it to newIDs, which has the successors by former ID.
// The error tells users why it has not.
func (r *restorer) restore(ctx context.Context, p *prune, old *restorable, newIDs map[string]string) error {
	c := old.inspected
	spec := engine.SpecToRecreate(c, newIDs)
	if !old.state.StartedAt.IsZero() {
		spec.Options.Config.Labels[label.Restored] = c.Image
	}
	named, err := r.engine.InspectImageOr(ctx, c.Config.Image, "")
	if err != nil {
		return err
	}
	if named == nil || named.ID != c.Image {
		spec.Options.Config.Image = c.Image
	}
	switch found, err := r.engine.InspectImageOr(ctx, c.Image, ""); {
	case err != nil:
		return err
	case found == nil:
		return errors.New("its image is gone")
	}
	if err := r.checkVolumes(ctx, c, p.beganAt); err != nil {
		return err
	}
	if err := r.restoreNetworks(ctx, p, old); err != nil {
		return err
	}
	r.unverified.Lock()
	defer r.unverified.Unlock()
	id, err := r.engine.CreateContainer(ctx, spec)
	if err != nil {
		return fmt.Errorf("the engine refused: %w", err)
	}
	ctx = context.WithoutCancel(ctx) // an unverified container must not outlast the agent
	if err := r.verify(ctx, id, c, p.beganAt); err != nil {
		return errors.Join(err, r.engine.RemoveContainer(ctx, id))
	}
	newIDs[c.ID] = id
	return nil
}

// verify checks that a new container has the image and the volumes of old. The prune may have removed a volume just
// before the creation, which then made an empty one.
func (r *restorer) verify(ctx context.Context, id string, old *container.InspectResponse, prunedAt time.Time) error {
	created, err := r.engine.InspectContainer(ctx, id)
	if err != nil {
		return err
	}
	if created == nil || created.Image != old.Image {
		return errors.New("its image or its new container has changed meanwhile")
	}
	for _, m := range old.Mounts {
		isSame := func(other container.MountPoint) bool {
			return other.Destination == m.Destination && other.Name == m.Name
		}
		if m.Type == mount.TypeVolume && !slices.ContainsFunc(created.Mounts, isSame) {
			return fmt.Errorf("it would get another volume at %s", m.Destination)
		}
	}
	return r.checkVolumes(ctx, old, prunedAt)
}

// checkVolumes returns an error unless all volumes of c are known to be older than the prune.
func (r *restorer) checkVolumes(ctx context.Context, c *container.InspectResponse, prunedAt time.Time) error {
	for _, m := range c.Mounts {
		if m.Type != mount.TypeVolume {
			continue
		}
		createdAt, err := r.engine.VolumeCreatedAt(ctx, m.Name)
		if err != nil {
			return err
		}
		if createdAt.IsZero() || !createdAt.Before(prunedAt.Truncate(time.Second)) {
			return fmt.Errorf("its volume at %s is gone, or may be a new one", m.Destination)
		}
	}
	return nil
}

// restoreNetworks creates the networks of a container again that p has removed.
func (r *restorer) restoreNetworks(ctx context.Context, p *prune, old *restorable) error {
	current, err := r.engine.Networks(ctx)
	if err != nil {
		return err
	}
	for name := range old.inspected.NetworkSettings.Networks {
		switch former := old.networks[name]; {
		case current[name] != nil:
		case !p.hasPrunedNetworks:
			return fmt.Errorf("another command, such as docker compose down, has removed its network %s", name)
		case former == nil:
			return fmt.Errorf("its network %s is gone", name)
		default:
			if err := r.engine.RecreateNetwork(ctx, former); err != nil {
				return fmt.Errorf("the engine refused to create its network %s: %w", name, err)
			}
			r.log.Info("network created again after a prune", "network", name)
		}
	}
	return nil
}
