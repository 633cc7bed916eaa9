package ports

import "strings"

// isBuildDaemon reports whether a command line is that of a build tool's background process. Gradle starts
// one even with --no-daemon. It listens on a private port long before the application does, and would be
// mistaken for the application.
func isBuildDaemon(commandLine string) bool {
	return strings.Contains(commandLine, "org.gradle.launcher.daemon.bootstrap.GradleDaemon") ||
		strings.Contains(commandLine, "org.jetbrains.kotlin.daemon.KotlinCompileDaemon")
}
