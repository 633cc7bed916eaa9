package engine

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// absentImage is an ID that no image has.
var absentImage = "sha256:" + strings.Repeat("0", 64)

// MountedProjectDir returns the directory of c's Compose project if c mounts it or a path below it, and otherwise "".
func MountedProjectDir(c *container.InspectResponse) string {
	dir := path.Clean(c.Config.Labels[compose.LabelWorkingDir])
	isInProject := func(m container.MountPoint) bool { return m.Type == mount.TypeBind && isWithin(m.Source, dir) }
	if !path.IsAbs(dir) || !slices.ContainsFunc(c.Mounts, isInProject) {
		return ""
	}
	return dir
}

// isWithin reports whether file is dir or lies below it.
func isWithin(file, dir string) bool { return strings.HasPrefix(path.Clean(file)+"/", dir+"/") }

// volatileDirs are emptied by every boot, so a path that is missing there is no sign of a missing disk.
var volatileDirs = []string{"/tmp", "/var/tmp", "/run", "/var/run", "/dev"}

// dataPaths returns the sources of c's writable bind mounts outside its project, if c has run and so may have data
// there.
func dataPaths(c *container.InspectResponse) (paths []string) {
	if ParseTime(c.State.StartedAt).IsZero() && !WasRestored(c) {
		return nil
	}
	exemptDirs := append([]string{path.Clean(c.Config.Labels[compose.LabelWorkingDir])}, volatileDirs...)
	for _, m := range c.Mounts {
		isExempt := slices.ContainsFunc(exemptDirs, func(dir string) bool { return isWithin(m.Source, dir) })
		if m.Type == mount.TypeBind && m.RW && !isExempt {
			paths = append(paths, path.Clean(m.Source))
		}
	}
	return paths
}

// MissingPath is a path of the engine's host without which a container must not start. The zero value means none.
type MissingPath struct {
	Path         string
	IsProjectDir bool // otherwise it is the source of a bind mount, whose disk may be mounted later
}

// FindMissingPath returns the first path that c needs and that the engine's host lacks.
func (e *Client) FindMissingPath(ctx context.Context, c *container.InspectResponse) MissingPath {
	if dir := MountedProjectDir(c); e.IsDirMissing(ctx, dir) {
		return MissingPath{Path: dir, IsProjectDir: true}
	}
	for _, source := range dataPaths(c) {
		if e.IsDirMissing(ctx, source) {
			return MissingPath{Path: source}
		}
	}
	return MissingPath{}
}

// Problem says why the named container is not started, and what to do.
func (m MissingPath) Problem(containerName string) string {
	if m.IsProjectDir {
		return MissingDirProblem(m.Path, containerName)
	}
	return "the path " + m.Path + " that it mounts is missing, so it would start without its data; " +
		"mount its disk, and it can wake within 30 s; to start it with an empty directory instead, " +
		"run docker compose up -d in its project, or: docker start " + containerName
}

// IsDirMissing reports whether the engine says that a directory does not exist on its host. A start would create the
// mounted paths anew, and empty. The result is false if dir is empty, or in case of any doubt.
//
// It asks for a container that mounts dir and has no image. Docker checks the mount first, and creates nothing.
func (e *Client) IsDirMissing(ctx context.Context, dir string) bool {
	if dir == "" || !e.isNativeDocker.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	_, err := e.API().ContainerCreate(ctx, client.ContainerCreateOptions{
		Config:     &container.Config{Image: absentImage},
		HostConfig: &container.HostConfig{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: "/probe"}}},
	})
	return errdefs.IsInvalidArgument(err) && strings.HasSuffix(err.Error(), "bind source path does not exist: "+dir)
}

// isNativeDocker reports whether an engine is Docker on Linux, and sees its user's paths directly. Docker Desktop and
// its like translate them, and have both created a missing path and called an existing one missing.
func isNativeDocker(version *client.ServerVersionResult) bool {
	i := slices.IndexFunc(version.Components, isDockerEngine)
	if i < 0 || version.Os != "linux" {
		return false
	}
	platform := strings.ToLower(version.Platform.Name + " " + version.Components[i].Details["KernelVersion"])
	return !slices.ContainsFunc([]string{"desktop", "linuxkit", "microsoft", "orbstack"}, func(word string) bool {
		return strings.Contains(platform, word)
	})
}

func isDockerEngine(c system.ComponentVersion) bool { return c.Name == "Engine" }

// MissingDirProblem says why the named container is not started, and what to do.
func MissingDirProblem(dir, containerName string) string {
	return "its project directory " + dir + " no longer exists, so it would start without its files; " +
		"move or mount the directory back; if Compose ran in a container or on another machine, create it on this host; " +
		"if the project has moved or is deleted, run: docker rm " + containerName
}
