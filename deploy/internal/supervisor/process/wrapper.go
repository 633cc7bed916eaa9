package process

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// wrapperNames are shells, build tools and package managers. Bundler is missing because `bundle exec` loads the
// application into its own process.
var wrapperNames = []string{
	"sh", "ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "tcsh", "zsh",
	"make", "gmake", "gnumake", "just", "go", "cargo",
	"npm", "npm-cli", "npx", "npx-cli", "pnpm", "pnpx", "yarn", "yarnpkg", "corepack",
	"uv", "uvx", "poetry", "pipenv", "pdm", "hatch", "conda", "mamba", "micromamba", "pixi", "composer",
}

// containerClientNames are programs that run a container in an engine.
var containerClientNames = []string{"docker", "docker-compose", "nerdctl", "podman", "podman-compose"}

var (
	// programSuffixPattern matches the version and extension in names such as python3.12 and yarn-4.5.0.cjs.
	programSuffixPattern = lazyregexp.MustCompile(`(?:-?\d[\d.]*)?(?:\.[cm]?js|\.phar)?$`)
	sourceFilePattern    = lazyregexp.MustCompile(`\.[cm]?[jt]sx?$`)
)

// isWrapper reports whether a command line is that of a program that only launches the application, and cannot be
// relied on to pass a signal on.
func isWrapper(argv []string) bool {
	if len(argv) == 0 {
		return false
	}
	if strings.HasPrefix(argv[0], "npm ") { // npm replaces its arguments with a title
		return true
	}
	operand := ""
	if i := slices.IndexFunc(argv[1:], func(arg string) bool { return !strings.HasPrefix(arg, "-") }); i >= 0 {
		operand = argv[1+i]
	}
	switch name := programName(argv[0]); name {
	case "node", "nodejs", "python", "php", "busybox":
		return slices.Contains(wrapperNames, programName(operand))
	// The next three are runtimes as well as package managers.
	case "bun", "bunx":
		return !slices.ContainsFunc(argv[1:], sourceFilePattern.MatchString)
	case "deno":
		return operand == "task"
	case "dotnet":
		return operand == "run"
	default:
		return slices.Contains(wrapperNames, name)
	}
}

// RunsContainer reports whether p or a descendant is the client of a container engine, such as `docker run`.
func (p *Process) RunsContainer() bool {
	return slices.ContainsFunc(p.TreePIDs(false), func(pid int) bool { return isContainerClient(readArgv(pid)) })
}

func isContainerClient(argv []string) bool {
	if len(argv) > 1 && programName(argv[0]) == "python" { // Compose 1 and podman-compose are scripts
		argv = argv[1:]
	}
	return len(argv) > 0 && slices.Contains(containerClientNames, programName(argv[0]))
}

func programName(path string) string {
	return programSuffixPattern.ReplaceAllString(strings.ToLower(filepath.Base(path)), "")
}
