package detect

import "regexp"

var sinatraRequire = regexp.MustCompile(`(?m)^\s*require\s*\(?\s*['"]sinatra['"]`)

// detectRuby starts a Rails, Rack or Sinatra application. Rails and Sinatra read PORT, while rackup needs a
// flag.
func detectRuby(f project) (*startCommand, error) {
	bundled := func(command ...string) []string {
		if f.hasFile("Gemfile") && f.isInstalled("bundle") {
			return append([]string{"bundle", "exec"}, command...)
		}
		return command
	}
	switch {
	case f.hasFile("bin/rails"):
		return &startCommand{argv: []string{"bin/rails", "server"}, evidence: "bin/rails"}, nil
	case f.hasFile("config.ru"):
		return &startCommand{argv: bundled("rackup", "--port", "{port}"), evidence: "config.ru"}, nil
	}
	for _, name := range append([]string{"app.rb"}, f.listFiles(".", ".rb")...) {
		if sinatraRequire.MatchString(f.readFile(name)) {
			return &startCommand{argv: bundled("ruby", name), evidence: name + ", Sinatra"}, nil
		}
	}
	return nil, nil
}
