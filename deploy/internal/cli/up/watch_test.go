package up

import "testing"

// TestWatchCommandRecognizesFileWatchers checks that watcherCommandPattern matches exactly those command
// lines that watch source files on their own.
func TestWatchCommandRecognizesFileWatchers(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		"npx esbuild app.js --bundle --watch":      true,
		"yarn build --watch=forever":               true,
		"bin/rails tailwindcss:watch":              true,
		"yarn watch:css":                           true,
		"cargo watch -x run":                       true,
		"npx tailwindcss -i in.css -o out.css -w":  true,
		"bundle exec sidekiq":                      false,
		"python watch.py":                          false,
		"node watchdog.js --watchlist stocks":      false,
		"gunicorn -w 4 worker:app":                 false,
		"celery -A stopwatch worker --queue=watch": false,
	} {
		if got := watcherCommandPattern.MatchString(command); got != want {
			t.Errorf("%q watches by itself: got %t, want %t", command, got, want)
		}
	}
}
