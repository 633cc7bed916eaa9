package app

import (
	"log/slog"
	"path/filepath"
	"strings"
)

// mountPathEscaper writes a path as it appears in /proc/self/mountinfo.
var mountPathEscaper = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)

// warnAboutFileMounts warns about each of the files that is itself a mount point, such as a Compose secret or a subPath
// on Kubernetes. Such a mount keeps showing the old file after the host has replaced it, so a revoked key stays valid.
// mountInfo is the content of /proc/self/mountinfo.
func warnAboutFileMounts(log *slog.Logger, mountInfo string, files ...string) {
	for _, file := range files {
		if file != "" && isMountPoint(mountInfo, file) {
			log.Warn("a key or certificate file is mounted on its own, so replacing it has no effect until the container "+
				"restarts, and revoked keys stay valid; mount its directory instead", "file", file)
		}
	}
}

func isMountPoint(mountInfo, file string) bool {
	const mountPointField = 4
	path, err := filepath.Abs(file)
	if err != nil {
		return false
	}
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return false
	}
	path = mountPathEscaper.Replace(path)
	for line := range strings.Lines(mountInfo) {
		if fields := strings.Split(line, " "); len(fields) > mountPointField && fields[mountPointField] == path {
			return true
		}
	}
	return false
}
