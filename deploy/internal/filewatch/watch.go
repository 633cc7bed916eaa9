// Package filewatch tells when people change the files of a function. What the function writes itself does not count.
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
	// quiet is how long nothing may change before what changed is told: editors write a file in several steps.
	quiet = 100 * time.Millisecond
	// longest is how long changes are gathered when they do not end.
	longest = 2 * time.Second
	// maxFolders is how many folders are watched. A project without its libraries has fewer.
	maxFolders = 20_000
	// maxPaths is how many changed files are remembered at a time. More are told as one change.
	maxPaths = 10_000
)

// Options configure Watch.
type Options struct {
	// Dir is watched with everything below it, except what .gitignore names and the folders of libraries.
	Dir string
	// Files are absolute paths that are watched in any case, also outside Dir. They need not exist yet.
	Files []string
	// Processes lists the application's processes now, at least those that started the others.
	Processes func() []int
	// Output lists the files to which their stdout and stderr are copied. It may be nil.
	Output func() []string
}

// Watch reports changes until ctx ends, except those that the application has made itself. Changes that come together
// are reported in one call, as sorted paths relative to o.Dir. No change is seen while changed runs.
func Watch(ctx context.Context, o Options, changed func(paths []string)) error {
	dir, err := filepath.EvalSymlinks(o.Dir)
	if err != nil {
		return fmt.Errorf("finding the folder to watch: %w", err)
	}
	if o.Dir, err = filepath.Abs(dir); err != nil {
		return fmt.Errorf("finding the folder to watch: %w", err)
	}
	files, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watching files: %w", err)
	}
	defer func() { _ = files.Close() }() // nothing is lost with it
	w := &watcher{dir: o.Dir, extra: resolveLinks(o.Files), files: files, author: newAuthor(o), gathered: map[string]bool{}}
	if err := w.anew(); err != nil {
		return err
	}
	return w.run(ctx, changed)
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

// watcher is one Watch.
type watcher struct {
	dir      string
	files    *fsnotify.Watcher
	rules    *rules
	author   *author
	extra    map[string]bool // Options.Files
	folders  map[string]bool // watched for all of their files, by path
	gathered map[string]bool // what people have changed: whether the file was there before
	since    time.Time       // of the first of them
	latest   time.Time       // of the last of them
}

func (w *watcher) run(ctx context.Context, changed func([]string)) error {
	tell, look := time.NewTimer(0), time.NewTicker(lookEvery)
	<-tell.C
	defer tell.Stop()
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
			w.author.look()
		case err, ok := <-w.files.Errors:
			if !ok {
				return errors.New("watching files has ended")
			}
			if !errors.Is(err, fsnotify.ErrEventOverflow) {
				return fmt.Errorf("watching files: %w", err)
			}
			if err := w.anew(); err != nil { // so much has changed that some of it was not told
				return err
			}
			w.gather(w.dir, true)
			tell.Reset(quiet)
		case e, ok := <-w.files.Events:
			if !ok {
				return errors.New("watching files has ended")
			}
			if err := w.event(e); err != nil {
				return err
			}
			if len(w.gathered) > 0 {
				tell.Reset(min(quiet-time.Since(w.latest), longest-time.Since(w.since)))
			}
		case <-tell.C:
			paths := w.takeChanged()
			if len(paths) == 0 {
				continue
			}
			w.author.tell(paths, time.Now())
			changed(paths)
		}
	}
}

// event takes one of the system's events.
func (w *watcher) event(e fsnotify.Event) error {
	name, err := filepath.Rel(w.dir, e.Name)
	if err != nil || e.Op == fsnotify.Chmod {
		return nil
	}
	if name == "." {
		if e.Has(fsnotify.Remove) || e.Has(fsnotify.Rename) {
			return fmt.Errorf("%s, which was watched, has gone", w.dir)
		}
		return nil
	}
	if w.extra[e.Name] {
		w.file(name, e.Has(fsnotify.Create))
		return nil
	}
	if !w.folders[filepath.Dir(e.Name)] { // the folder is watched only for a file of Options.Files
		return nil
	}
	if ofPrograms.MatchString(name) {
		w.author.system.sawLog(e.Name)
	}
	info, err := os.Lstat(e.Name)
	folder := err == nil && info.IsDir()
	if w.rules.leaveOut(name, folder) {
		return nil
	}
	if folder {
		if !e.Has(fsnotify.Create) {
			return nil
		}
		return w.add(name, func(file string) { w.file(file, true) }) // files may have come before it was watched
	}
	if filepath.Base(name) == ignoreFile {
		if err := w.anew(); err != nil {
			return err
		}
	}
	w.file(name, e.Has(fsnotify.Create))
	return nil
}

// file gathers the change of a file, unless the function has made it.
func (w *watcher) file(name string, created bool) {
	if w.author.wrote(name, time.Now()) {
		delete(w.gathered, name) // an earlier write may have come before the function's processes were known
		return
	}
	w.gather(name, !created)
}

func (w *watcher) gather(name string, before bool) {
	w.latest = time.Now()
	if len(w.gathered) == 0 {
		w.since = w.latest
	}
	if _, known := w.gathered[name]; !known && len(w.gathered) < maxPaths {
		w.gathered[name] = before
	}
}

// takeChanged returns the gathered files, sorted, and forgets them.
// Files that came and went in the meantime were an editor's own.
func (w *watcher) takeChanged() []string {
	var all []string
	for name, before := range w.gathered {
		if _, err := os.Lstat(filepath.Join(w.dir, name)); before || err == nil {
			all = append(all, name)
		}
	}
	clear(w.gathered)
	slices.Sort(all)
	return all
}

// anew reads all rules again, and watches what they leave.
func (w *watcher) anew() error {
	for _, path := range w.files.WatchList() {
		_ = w.files.Remove(path) // it may have gone
	}
	w.rules, w.folders = newRules(w.dir), map[string]bool{}
	for path := range w.extra {
		_ = w.files.Add(filepath.Dir(path)) // it may have gone, or not be ours to read
	}
	return w.add(".", nil)
}

// add watches a folder and all below. found is told the files that are there.
func (w *watcher) add(name string, found func(file string)) error {
	below := []string{name}
	for len(below) > 0 { // the folders on top first
		name, below = below[0], below[1:]
		path := filepath.Join(w.dir, name)
		w.folders[path] = true
		if len(w.folders) > maxFolders {
			return fmt.Errorf(
				"%s has more than %d folders: name those in %s that no person writes", w.dir, maxFolders, ignoreFile,
			)
		}
		if err := w.files.Add(path); errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EMFILE) {
			return fmt.Errorf(
				"this system lets nobody watch more files (%w): name folders in %s that no person writes", err,
				ignoreFile,
			)
		} else if err != nil {
			continue // it has gone, or is not ours to read
		}
		w.rules.read(name)
		entries, _ := os.ReadDir(path) // what was read until an error is there
		for _, e := range entries {
			inner := filepath.Join(name, e.Name())
			switch {
			case w.rules.leaveOut(inner, e.IsDir()):
			case e.IsDir():
				below = append(below, inner)
			case found != nil:
				found(inner)
			default:
				if info, err := e.Info(); err == nil {
					w.author.remember(inner, info)
				}
			}
		}
	}
	return nil
}
