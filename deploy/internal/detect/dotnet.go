package detect

import (
	"fmt"
	"regexp"
	"slices"
)

var (
	dotnetWeb = regexp.MustCompile(`(?i)["']Microsoft\.NET\.Sdk\.(?:Web|BlazorWebAssembly)\b`)
	dotnetExe = regexp.MustCompile(`(?i)<OutputType>\s*Exe\s*<`)
)

// detectDotnet starts the project's .NET project file, or the only web project of a solution.
func detectDotnet(f project) (*startCommand, error) {
	own := f.glob("*.[cfv][sb]proj")
	projects := f.filterByContent(own, dotnetWeb)
	if len(projects) == 0 && len(own) == 1 && dotnetExe.MatchString(f.readFile(own[0])) {
		return &startCommand{argv: []string{"dotnet", "run", "--project", own[0]}, evidence: own[0]}, nil
	}
	if len(projects) == 0 && len(f.glob("*.sln*")) > 0 {
		projects = f.filterByContent(slices.Concat(f.glob("*/*.[cfv][sb]proj"), f.glob("src/*/*.[cfv][sb]proj")), dotnetWeb)
	}
	switch len(projects) {
	case 0:
		return nil, nil
	case 1:
		// The launch profile still sets the Development environment. Its applicationUrl would override ASPNETCORE_URLS,
		// but not --urls.
		return &startCommand{
			argv:     []string{"dotnet", "run", "--project", projects[0], "--", "--urls", "http://127.0.0.1:{port}"},
			evidence: projects[0] + ", ASP.NET Core",
		}, nil
	}
	return nil, fmt.Errorf(
		"there are several web projects (%s): choose one, as in `slimfaas up -- dotnet run --project %s`",
		listSome(projects), projects[0])
}

// filterByContent returns the files whose content matches a pattern.
func (pr project) filterByContent(files []string, pattern *regexp.Regexp) []string {
	return slices.DeleteFunc(slices.Clone(files), func(name string) bool { return !pattern.MatchString(pr.readFile(name)) })
}
