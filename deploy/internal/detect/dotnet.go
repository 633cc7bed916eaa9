package detect

import (
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	// webSDKPattern matches the project file of an ASP.NET Core or Blazor application.
	webSDKPattern = lazyregexp.MustCompile(`(?i)["']Microsoft\.NET\.Sdk\.(?:Web|BlazorWebAssembly)\b`)
	// exeOutputPattern matches the project file of a program, as opposed to a library.
	exeOutputPattern = lazyregexp.MustCompile(`(?i)<OutputType>\s*Exe\s*<`)
)

// detectDotnet returns the command that runs the directory's .NET project, or the only web project of a
// solution.
func detectDotnet(pr project) (*startCommand, error) {
	// The pattern matches .csproj, .fsproj and .vbproj: C#, F# and Visual Basic.
	rootProjects := pr.glob("*.[cfv][sb]proj")
	webProjects := pr.filterByContent(rootProjects, webSDKPattern)
	if len(webProjects) == 0 && len(rootProjects) == 1 && exeOutputPattern.MatchString(pr.readFile(rootProjects[0])) {
		return &startCommand{
			argv:         []string{"dotnet", "run", "--project", rootProjects[0]},
			detectedFrom: rootProjects[0],
		}, nil
	}
	if len(webProjects) == 0 && len(pr.glob("*.sln*")) > 0 {
		webProjects = pr.filterByContent(slices.Concat(pr.glob("*/*.[cfv][sb]proj"), pr.glob("src/*/*.[cfv][sb]proj")),
			webSDKPattern)
	}
	switch len(webProjects) {
	case 0:
		return nil, nil
	case 1:
		// SlimFaas replaces {port} with the port that it assigns. The port is passed with --urls, because the
		// applicationUrl of the launch profile (launchSettings.json) would override ASPNETCORE_URLS, which
		// SlimFaas also sets. The profile is still used, since it selects the Development environment.
		return &startCommand{
			argv:         []string{"dotnet", "run", "--project", webProjects[0], "--", "--urls", "http://127.0.0.1:{port}"},
			detectedFrom: webProjects[0] + ", ASP.NET Core",
		}, nil
	}
	return nil, fmt.Errorf(
		"there are several web projects (%s): choose one, as in `slimfaas up -- dotnet run --project %s`",
		joinTruncated(webProjects), webProjects[0])
}

// filterByContent returns the files whose content matches a pattern.
func (pr project) filterByContent(files []string, pattern *lazyregexp.Regexp) []string {
	return slices.DeleteFunc(slices.Clone(files), func(name string) bool {
		return !pattern.MatchString(pr.readFile(name))
	})
}
