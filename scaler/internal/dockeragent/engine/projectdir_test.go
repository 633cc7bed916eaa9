package engine

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

func TestMountedProjectDir(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		dir          string
		kind         mount.Type
		source, want string
	}{
		{"/srv/notes", mount.TypeBind, "/srv/notes/data", "/srv/notes"},
		{"/srv/notes/", mount.TypeBind, "/srv/notes", "/srv/notes"},
		{"/srv/notes", mount.TypeBind, "/srv/notes-data", ""},
		{"/srv/notes", mount.TypeBind, "/srv/notes/../data", ""},
		{"/var/lib", mount.TypeVolume, "/var/lib/docker/volumes/data/_data", ""},
		{"", mount.TypeBind, "/srv/notes", ""},
	} {
		got := MountedProjectDir(&container.InspectResponse{
			Config: &container.Config{Labels: map[string]string{compose.LabelWorkingDir: c.dir}},
			Mounts: []container.MountPoint{{Type: c.kind, Source: c.source}},
		})
		if got != c.want {
			t.Errorf("with the %s %s in the project %q, the directory = %q, want %q", c.kind, c.source, c.dir, got, c.want)
		}
	}
}

func TestDataPaths(t *testing.T) {
	t.Parallel()
	const hasRun, hasNotRun = "2026-01-01T00:00:00Z", "0001-01-01T00:00:00Z"
	for _, c := range []struct {
		startedAt        string
		kind             mount.Type
		source           string
		isWritable, want bool
	}{
		{hasRun, mount.TypeBind, "/mnt/disk/wiki", true, true},
		{hasRun, mount.TypeBind, "/srv/notes-data", true, true},
		{hasRun, mount.TypeBind, "/tmpdisk/wiki", true, true},
		{hasNotRun, mount.TypeBind, "/mnt/disk/wiki", true, false},
		{hasRun, mount.TypeBind, "/mnt/disk/music", false, false},
		{hasRun, mount.TypeBind, "/srv/notes/data", true, false},
		{hasRun, mount.TypeBind, "/dev/shm/transcode", true, false},
		{hasRun, mount.TypeBind, "/var/run/docker.sock", true, false},
		{hasRun, mount.TypeVolume, "/var/lib/docker/volumes/data/_data", true, false},
	} {
		got := dataPaths(&container.InspectResponse{
			State:  &container.State{StartedAt: c.startedAt},
			Config: &container.Config{Labels: map[string]string{compose.LabelWorkingDir: "/srv/notes"}},
			Mounts: []container.MountPoint{{Type: c.kind, Source: c.source, RW: c.isWritable}},
		})
		if (len(got) > 0) != c.want {
			t.Errorf("%+v: dataPaths() = %q, want the source: %t", c, got, c.want)
		}
	}
}

func TestOnlyNativeDockerCallsADirectoryMissing(t *testing.T) {
	t.Parallel()
	const invalid = `invalid mount config for type "bind": `
	const missing = invalid + "bind source path does not exist: /srv/notes"
	const native = "Docker Engine - Community"
	for name, c := range map[string]struct {
		platform, component, kernel string
		status                      int
		message                     string
		want                        bool
	}{
		"missing":        {native, "Engine", "6.1.0-28-amd64", http.StatusBadRequest, missing, true},
		"Debian's build": {"", "Engine", "6.1.0-28-amd64", http.StatusBadRequest, missing, true},
		"present":        {native, "Engine", "6.1.0", http.StatusNotFound, "No such image: " + absentImage, false},
		"unreadable":     {native, "Engine", "6.1.0", http.StatusBadRequest, invalid + "permission denied", false},
		"another path":   {native, "Engine", "6.1.0", http.StatusBadRequest, missing + "2", false},
		"socket proxy":   {native, "Engine", "6.1.0", http.StatusForbidden, "Forbidden", false},
		"Docker Desktop": {"Docker Desktop 4.26.1 (131620)", "Engine", "6.5.11", http.StatusBadRequest, missing, false},
		"older Desktop":  {native, "Engine", "5.10.47-linuxkit", http.StatusBadRequest, missing, false},
		"WSL":            {native, "Engine", "5.15.133.1-microsoft-standard-WSL2", http.StatusBadRequest, missing, false},
		"Podman":         {"linux/amd64/debian-12", "Podman Engine", "6.1.0", http.StatusBadRequest, missing, false},
	} {
		e := newClientOf(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Api-Version", "1.44")
			w.Header().Set("Content-Type", "application/json")
			if strings.HasSuffix(r.URL.Path, "/containers/create") {
				w.WriteHeader(c.status)
				fmt.Fprintf(w, `{"message": %q}`, c.message)
				return
			}
			fmt.Fprintf(w, `{"Os": "linux", "Platform": {"Name": %q},
				"Components": [{"Name": %q, "Details": {"KernelVersion": %q}}]}`, c.platform, c.component, c.kernel)
		})
		if err := e.DetectPodman(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := e.IsDirMissing(t.Context(), "/srv/notes"); got != c.want {
			t.Errorf("%s: IsDirMissing = %t, want %t", name, got, c.want)
		}
	}
}

// Removing the container does not help if the directory has never been on the host: the next one is refused too.
func TestMissingDirProblemHasARemedyForEachCause(t *testing.T) {
	t.Parallel()
	got := MissingDirProblem("/data/compose/1", "notes-backup-1")
	for _, want := range []string{"mount the directory back", "create it on this host", "docker rm notes-backup-1"} {
		if !strings.Contains(got, want) {
			t.Errorf("problem = %q, want it to contain %q", got, want)
		}
	}
}
