package engine

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// containerIDPattern finds the ID of this process's own container in /proc/self/mountinfo, in the path where
// the engine (Docker or Podman) keeps /etc/hostname. The host name itself is not reliable, because users can
// override it.
var containerIDPattern = regexp.MustCompile(`containers/([0-9a-f]{64})/`)

// InspectSelf returns this process's own container, or nil if it does not run in a container of this engine.
func (e *Client) InspectSelf(ctx context.Context) (*container.InspectResponse, error) {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // absent outside Linux, which means no container
	match := containerIDPattern.FindSubmatch(mounts)
	if match == nil {
		return nil, nil
	}
	return e.InspectContainer(ctx, string(match[1]))
}

// FindListed returns the listing of a container that has one of the labels, or nil if there is none. An error means
// that the engine does not respond.
func (e *Client) FindListed(ctx context.Context, id string, labels ...string) (*container.Summary, error) {
	for _, key := range labels {
		list, err := e.ListByLabels(ctx, key)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(list, func(c container.Summary) bool { return c.ID == id }); i >= 0 {
			return &list[i], nil
		}
	}
	return nil, nil
}

// ListedName returns the name of a listed container.
func ListedName(listed *container.Summary) string {
	if len(listed.Names) == 0 {
		return ""
	}
	return strings.TrimPrefix(listed.Names[0], "/")
}

// InspectProblem describes a container that the engine lists, but that cannot be inspected.
func InspectProblem(name string, err error) string {
	return fmt.Sprintf("the container %s cannot be inspected (%v); if that persists, remove it and create it again",
		name, err)
}

// ParseTime parses a timestamp. It returns the zero time for year 1, which the engine uses for "never".
func ParseTime(text string) time.Time {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.Year() <= 1 {
		return time.Time{}
	}
	return t
}

// StopTimeoutFromLabel returns the value of SlimFaas/StopTimeoutSeconds, if it is set and valid.
func StopTimeoutFromLabel(c *container.Config) (timeout time.Duration, found bool) {
	seconds, ok := userinput.ParseDurationInUnits(c.Labels[function.AnnotationStopTimeoutSeconds], time.Second)
	return time.Duration(seconds) * time.Second, ok && seconds >= 0
}

// ToComposeInspection copies the fields that package compose reads, because it cannot import the engine's types.
func ToComposeInspection(c *container.InspectResponse) *compose.Inspection {
	in := &compose.Inspection{
		ID:           c.ID,
		Name:         c.Name,
		Created:      ParseTime(c.Created),
		Path:         c.Path,
		Args:         c.Args,
		Image:        c.Image,
		RestartCount: c.RestartCount,
		IsJob:        job.IsJob(c.Config.Labels),
		WasRestored:  WasRestored(c),
	}
	if c.ImageManifestDescriptor != nil {
		in.ImageManifestDescriptor.Digest = string(c.ImageManifestDescriptor.Digest)
	}
	in.State.Status = string(c.State.Status)
	in.State.Error = c.State.Error
	in.State.ExitCode = c.State.ExitCode
	in.State.StartedAt = ParseTime(c.State.StartedAt)
	in.State.FinishedAt = ParseTime(c.State.FinishedAt)
	if c.State.Health != nil {
		in.State.Health.Status = string(c.State.Health.Status)
	}
	in.Config.Hostname = c.Config.Hostname
	in.Config.Image = c.Config.Image
	in.Config.Labels = c.Config.Labels
	in.Config.Env = c.Config.Env
	in.Config.AttachStdout = c.Config.AttachStdout
	in.Config.StopTimeout = c.Config.StopTimeout
	in.HostConfig.AutoRemove = c.HostConfig.AutoRemove
	in.HostConfig.NetworkMode = string(c.HostConfig.NetworkMode)
	in.HostConfig.VolumesFrom = c.HostConfig.VolumesFrom
	return in
}

// ShortID abbreviates an ID as the docker command does.
func ShortID(id string) string { return id[:min(len(id), 12)] }

// VolumeCreatedAt returns when a volume was created, to the second. It is zero if the volume does not exist, or its
// driver does not say. Docker 20.10 reports the last change of its top directory instead.
func (e *Client) VolumeCreatedAt(ctx context.Context, name string) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	result, err := e.API().VolumeInspect(ctx, name, client.VolumeInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return time.Time{}, fmt.Errorf("inspecting the volume %s: %w", name, err)
	}
	return ParseTime(result.Volume.CreatedAt), nil
}

// WasRestored reports whether the agent has created c in place of a pruned container that had run.
func WasRestored(c *container.InspectResponse) bool {
	image := c.Config.Labels[label.Restored]
	return image != "" && image == c.Image // an updater copies the label to a container of another image
}
