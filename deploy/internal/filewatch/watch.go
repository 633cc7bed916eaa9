// Package filewatch reports when the user edits the files of an application, so that it can be restarted. It
// ignores the files that the application writes itself, which would otherwise cause a restart loop.
package filewatch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

const (
	// debounceDelay is how long files must stay unchanged before changes are reported. Editors write a file
	// in several steps.
	debounceDelay = 100 * time.Millisecond
	// maxDebounceDelay is how long a continuous stream of changes can delay the report.
	maxDebounceDelay = 2 * time.Second
	// maxDirs limits the watched directories. A project without its dependencies has fewer.
	maxDirs = 20_000
	// maxPendingChanges limits the changed files that are remembered at a time. Further ones are not listed in the
	// report.
	maxPendingChanges = 10_000
)

// Options configure Watch.
type Options struct {
	// Dir is watched recursively, except for what .gitignore excludes and for dependency directories.
	Dir string
	// ExtraFiles are absolute paths that are watched even if they are ignored or outside Dir. They need not
	// exist yet.
	ExtraFiles []string
	// ListPIDs returns the pids of the application. It need not list their descendants; the watcher finds
	// them.
	ListPIDs func() []int
	// ListOutputLogs returns the log files that receive the application's stdout and stderr. Their growth
	// tells the watcher how much of the application's writing was only printing. It may be nil.
	ListOutputLogs func() []string
	// Since, if set, makes Watch also report the source files and ExtraFiles that were modified between then and
	// its own start. Other files are left out, because the application may have written them.
	Since time.Time
	// OnReady, if not nil, is called once all directories are watched.
	OnReady func()

	// onSample, if not nil, is called after each periodic sample of the write counters. Only tests set it.
	onSample func()
}

// Watch calls onChange for file changes until ctx is done, except for those that the application made itself.
// Changes that come together are reported in one call, as sorted paths relative to o.Dir. No events are
// processed while onChange runs.
func Watch(ctx context.Context, o Options, onChange func(paths []string)) error {
	dir, err := filepath.EvalSymlinks(o.Dir)
	if err != nil {
		return fmt.Errorf("resolving the directory to watch: %w", err)
	}
	o.Dir, err = filepath.Abs(dir)
	if err != nil {
		return fmt.Errorf("resolving the directory to watch: %w", err)
	}
	notifier, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watching files: %w", err)
	}
	defer func() { _ = notifier.Close() }()
	w := &watcher{
		dir:            o.Dir,
		extraFiles:     resolveLinks(o.ExtraFiles),
		notifier:       notifier,
		classifier:     newClassifier(o),
		pendingChanges: map[string]bool{},
		since:          o.Since,
		onSample:       o.onSample,
	}
	w.classifier.sampleWrites() // or else all earlier writes of the application would count against the first save
	if err := w.rebuildWatches(); err != nil {
		return err
	}
	w.since = time.Time{}
	if o.OnReady != nil {
		o.OnReady()
	}
	return w.run(ctx, onChange)
}

// resolveLinks returns the paths under which changes of files are reported: each file itself, and its target if it is
// a symbolic link.
func resolveLinks(files []string) map[string]bool {
	paths := map[string]bool{}
	for _, file := range files {
		if dir, err := filepath.EvalSymlinks(filepath.Dir(file)); err == nil {
			paths[filepath.Join(dir, filepath.Base(file))] = true
		}
		if target, err := filepath.EvalSymlinks(file); err == nil {
			paths[target] = true
		}
	}
	return paths
}

// watcher holds the state of one call of Watch.
type watcher struct {
	dir      string
	notifier *fsnotify.Watcher
	rules    *ignoreRules
	// classifier decides whether the application or the user changed a file.
	classifier     *classifier
	extraFiles     map[string]bool // Options.ExtraFiles, with symbolic links resolved
	watchedDirs    map[string]bool // directories in which all files are watched
	pendingChanges map[string]bool // unreported changes; the value is whether the file existed before
	firstChangeAt  time.Time       // time of the first pending change
	lastChangeAt   time.Time       // time of the last pending change
	since          time.Time       // Options.Since during the first scan, and zero afterwards
	onSample       func()          // Options.onSample
}

func (w *watcher) run(ctx context.Context, onChange func([]string)) error {
	debounce, sampler := time.NewTimer(debounceDelay), time.NewTicker(sampleInterval)
	defer debounce.Stop()
	defer sampler.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-sampler.C:
			startedAt := time.Now()
			w.classifier.sampleWrites() // record the application's write counters, as a baseline for later changes
			// On a busy machine a sample outlasts the interval. Leave at least half of the time to the events.
			sampler.Reset(max(sampleInterval, time.Since(startedAt)))
			if w.onSample != nil {
				w.onSample()
			}
		case err, ok := <-w.notifier.Errors:
			if !ok {
				return errors.New("file watcher closed unexpectedly")
			}
			if !errors.Is(err, fsnotify.ErrEventOverflow) {
				return fmt.Errorf("watching files: %w", err)
			}
			if err := w.rebuildWatches(); err != nil { // events were lost in the overflow
				return err
			}
			// Which files changed is unknown, so report the directory itself, as one that already existed.
			w.addPendingChange(w.dir, true)
			debounce.Reset(debounceDelay)
		case e, ok := <-w.notifier.Events:
			if !ok {
				return errors.New("file watcher closed unexpectedly")
			}
			if err := w.handleEvent(e); err != nil {
				return err
			}
			if len(w.pendingChanges) > 0 {
				debounce.Reset(min(debounceDelay-time.Since(w.lastChangeAt), maxDebounceDelay-time.Since(w.firstChangeAt)))
			}
		case <-debounce.C:
			paths := w.drainPendingChanges()
			if len(paths) == 0 {
				continue
			}
			// The classifier counts how often in a row the same files cause a restart, to detect a restart
			// loop.
			w.classifier.recordRestartTrigger(paths, time.Now())
			onChange(paths)
		}
	}
}

func (w *watcher) handleEvent(e fsnotify.Event) error {
	name, err := filepath.Rel(w.dir, e.Name)
	if err != nil || e.Op == fsnotify.Chmod {
		return nil
	}
	if name == "." {
		if e.Has(fsnotify.Remove) || e.Has(fsnotify.Rename) {
			return fmt.Errorf("the watched directory %s was removed", w.dir)
		}
		return nil
	}
	if w.extraFiles[e.Name] {
		w.handleFileChange(name, e.Has(fsnotify.Create))
		return nil
	}
	if !w.watchedDirs[filepath.Dir(e.Name)] { // the directory is watched only for one of Options.ExtraFiles
		return nil
	}
	// The pattern matches logs, databases and compiler output. Such a file is tracked, so that writes to it
	// do not count as evidence that the application changed another file.
	if generatedFilePattern.MatchString(name) {
		w.classifier.monitor.trackAppLogFile(e.Name)
	}
	info, err := os.Lstat(e.Name)
	isDir := err == nil && info.IsDir()
	if w.rules.isIgnored(name, isDir) {
		return nil
	}
	if isDir {
		if !e.Has(fsnotify.Create) {
			return nil
		}
		// Files may have been created in the new directory before it was watched, so report those that exist.
		// The true argument marks them as newly created.
		return w.watchTree(name, func(file string) { w.handleFileChange(file, true) })
	}
	if filepath.Base(name) == gitignoreFileName {
		if err := w.rebuildWatches(); err != nil {
			return err
		}
	}
	w.handleFileChange(name, e.Has(fsnotify.Create))
	return nil
}

// handleFileChange records the change of a file, unless the application made it. name is relative to w.dir.
func (w *watcher) handleFileChange(name string, created bool) {
	if w.classifier.classifyAndRecordChange(name, time.Now()) {
		// An earlier write to this file may have been taken for a user edit, before the writing process was
		// known.
		delete(w.pendingChanges, name)
		return
	}
	w.addPendingChange(name, !created)
}

// addPendingChange queues a file for the next report. existed tells whether it existed before the change.
func (w *watcher) addPendingChange(name string, existed bool) {
	w.lastChangeAt = time.Now()
	if len(w.pendingChanges) == 0 {
		w.firstChangeAt = w.lastChangeAt
	}
	if _, known := w.pendingChanges[name]; !known && len(w.pendingChanges) < maxPendingChanges {
		w.pendingChanges[name] = existed
	}
}

// drainPendingChanges returns the pending files, sorted, and clears them. It omits files that were created and
// deleted again, such as an editor's temporary files.
func (w *watcher) drainPendingChanges() []string {
	var changed []string
	for name, existed := range w.pendingChanges {
		if _, err := os.Lstat(filepath.Join(w.dir, name)); existed || err == nil {
			changed = append(changed, name)
		}
	}
	clear(w.pendingChanges)
	slices.Sort(changed)
	return changed
}

// rebuildWatches reloads the ignore rules and watches all directories that they do not exclude.
func (w *watcher) rebuildWatches() error {
	for _, path := range w.notifier.WatchList() {
		_ = w.notifier.Remove(path) // it may have been deleted
	}
	w.rules, w.watchedDirs = newIgnoreRules(w.dir), map[string]bool{}
	for path := range w.extraFiles {
		_ = w.notifier.Add(filepath.Dir(path)) // it may be missing or unreadable
		name, _ := filepath.Rel(w.dir, path)   // both are absolute
		if info, err := os.Stat(path); err == nil && w.wasMissed(info) {
			w.handleFileChange(name, false)
		}
	}
	return w.watchTree(".", nil)
}

// wasMissed reports whether the first scan has found a file that was modified after Options.Since.
func (w *watcher) wasMissed(info os.FileInfo) bool {
	return !w.since.IsZero() && info.ModTime().After(w.since) && info.ModTime().Before(time.Now())
}

// watchTree watches a directory and its subdirectories. If onFile is not nil, it is called for each existing
// file.
func (w *watcher) watchTree(name string, onFile func(file string)) error {
	queue := []string{name}
	for len(queue) > 0 { // breadth first
		name, queue = queue[0], queue[1:]
		path := filepath.Join(w.dir, name)
		w.watchedDirs[path] = true
		if len(w.watchedDirs) > maxDirs {
			return fmt.Errorf(
				"%s has more than %d directories: list the generated ones in %s", w.dir, maxDirs, gitignoreFileName,
			)
		}
		if err := w.notifier.Add(path); errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EMFILE) {
			return fmt.Errorf(
				"the system's limit on watched files was reached (%w): list generated directories in %s", err,
				gitignoreFileName,
			)
		} else if err != nil {
			continue // it is missing or unreadable
		}
		w.rules.loadGitignore(name)
		entries, _ := os.ReadDir(path) // a partial listing is still useful
		for _, e := range entries {
			entryPath := filepath.Join(name, e.Name())
			switch {
			case w.rules.isIgnored(entryPath, e.IsDir()):
			case e.IsDir():
				queue = append(queue, entryPath)
			case onFile != nil:
				onFile(entryPath)
			default:
				if info, err := e.Info(); err == nil {
					// A checksum of the file's end lets the classifier recognize a later append.
					w.classifier.rememberFingerprint(entryPath, info)
					if w.wasMissed(info) && sourceFilePattern.MatchString(e.Name()) {
						w.handleFileChange(entryPath, false)
					}
				}
			}
		}
	}
	return nil
}
