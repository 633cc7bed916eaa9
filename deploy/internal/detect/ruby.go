package detect

import "regexp"

var sinatra = regexp.MustCompile(`(?m)^\s*require\s*\(?\s*['"]sinatra['"]`)

// ruby starts Rails, what config.ru says, or a file of Sinatra. All of them take their port from PORT, but rackup.
func ruby(f folder) (*way, error) {
	bundled := func(command ...string) []string {
		if f.has("Gemfile") && f.installed("bundle") {
			return append([]string{"bundle", "exec"}, command...)
		}
		return command
	}
	switch {
	case f.has("bin/rails"):
		return &way{command: []string{"bin/rails", "server"}, because: "bin/rails"}, nil
	case f.has("config.ru"):
		return &way{command: bundled("rackup", "--port", "{port}"), because: "config.ru"}, nil
	}
	for _, name := range append([]string{"app.rb"}, f.files(".", ".rb")...) {
		if sinatra.MatchString(f.read(name)) {
			return &way{command: bundled("ruby", name), because: name + ", Sinatra"}, nil
		}
	}
	return nil, nil
}
