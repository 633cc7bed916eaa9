package runs

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// imagesFileName is the file in the state directory that holds templateImages as JSON.
const imagesFileName = "job-images.json"

// templateImages holds the defaults of the images from which the jobs' containers were created, by image ID. Only they
// tell what a container has inherited, and the containerd image store drops them at the next build.
type templateImages map[string]*image.InspectResponse

// imageOf returns the image of a job's container, and adds it to used. If that image has never been seen, it returns
// the one that has its name now, or nil.
func (r *Manager) imageOf(
	ctx context.Context, c *container.InspectResponse, used templateImages,
) (*image.InspectResponse, error) {
	found := r.templateImages[c.Image]
	if found == nil {
		inspected, err := r.engine.InspectImageOr(ctx, c.Image, "")
		if err != nil {
			return nil, err
		}
		if inspected == nil {
			return r.engine.InspectImageOr(ctx, c.Config.Image, "")
		}
		found = &image.InspectResponse{ID: inspected.ID, Config: inspected.Config}
	}
	used[c.Image] = found
	return found, nil
}

// restoreImages reads the images that the previous agent has saved.
func (r *Manager) restoreImages() {
	if r.stateDir == "" {
		return
	}
	encoded, err := os.ReadFile(filepath.Join(r.stateDir, imagesFileName))
	if err == nil {
		err = json.Unmarshal(encoded, &r.templateImages)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("cannot read the defaults of the jobs' images", "err", err)
	}
}

// saveImages replaces the remembered images.
func (r *Manager) saveImages(used templateImages) {
	isUnchanged := maps.Equal(used, r.templateImages)
	r.templateImages = used
	if isUnchanged || r.stateDir == "" {
		return
	}
	encoded, err := json.Marshal(used)
	if err == nil {
		err = atomicfile.Write(filepath.Join(r.stateDir, imagesFileName), encoded)
	}
	if err != nil {
		r.log.Warn("cannot save the defaults of the jobs' images", "err", err)
	}
}
