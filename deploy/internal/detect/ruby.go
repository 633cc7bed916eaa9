package detect

import "github.com/slimfaas/slimfaas/shared/util/lazyregexp"

var sinatraRequirePattern = lazyregexp.MustCompile(`(?m)^\s*require\s*\(?\s*['"]sinatra['"]`)

// detectRuby returns the start command of a Rails, Rack or Sinatra application, or nil if the project is none
// of these. Rails and Sinatra read PORT, while rackup needs a flag, in which SlimFaas replaces {port} at each
// start.
func detectRuby(pr project) (*startCommand, error) {
	withBundleExec := func(command ...string) []string {
		if pr.hasFile("Gemfile") && pr.isInstalled("bundle") {
			return append([]string{"bundle", "exec"}, command...)
		}
		return command
	}
	switch {
	case pr.hasFile("bin/rails"):
		return &startCommand{argv: []string{"bin/rails", "server"}, detectedFrom: "bin/rails"}, nil
	case pr.hasFile("config.ru"):
		return &startCommand{argv: withBundleExec("rackup", "--port", "{port}"), detectedFrom: "config.ru"}, nil
	}
	for _, name := range append([]string{"app.rb"}, pr.listFiles(".", ".rb")...) {
		if sinatraRequirePattern.MatchString(pr.readFile(name)) {
			return &startCommand{argv: withBundleExec("ruby", name), detectedFrom: name + ", Sinatra"}, nil
		}
	}
	return nil, nil
}
