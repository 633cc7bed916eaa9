package sockowner

import "strings"

// isBuildDaemon reports whether a command line is that of a build tool's background process. SlimFaas finds
// an application's port by looking at the listening sockets of its process tree, and must skip such a daemon,
// which listens on a port of its own long before the application does. Gradle starts one even with
// --no-daemon.
func isBuildDaemon(commandLine string) bool {
	return strings.Contains(commandLine, "org.gradle.launcher.daemon.bootstrap.GradleDaemon") ||
		strings.Contains(commandLine, "org.jetbrains.kotlin.daemon.KotlinCompileDaemon")
}
