package filewatch

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const (
	// lookEvery is how often it is read how much the function has written.
	lookEvery = 100 * time.Millisecond
	// soon after a change was told, and the function was started again for it, the same change is that of the new
	// start.
	soon = 10 * time.Second
	// sure is how many starts in a row must each have been followed by the same change.
	sure = 2
	// writebackDelay exceeds the time for which the kernel leaves a written page dirty, which is 30 s by default.
	writebackDelay = time.Minute
)

// evidence is what the system says about the writer of a file.
type evidence struct {
	known bool // the system says anything at all
	holds bool // a process of the function has the file open for writing
	wrote bool // the function has written something in the moment before
}

// author says who has changed a file: the function or a person.
type author struct {
	dir     string
	system  witness
	streaks map[string]int         // the files last reported, and how often in a row each was reported again soon
	at      time.Time              // when they were reported
	learned map[string]bool        // files that change with each start
	ours    map[string]bool        // files whose last change was the function's
	ends    map[string]fingerprint // of files that changed recently
}

func newAuthor(o Options) *author {
	return &author{
		dir: o.Dir, system: newWitness(o),
		learned: map[string]bool{}, ours: map[string]bool{}, ends: map[string]fingerprint{},
	}
}

// look reads how much the function has written until now, so that more of it can be seen later.
func (a *author) look() { a.system.look(time.Now()) }

// tell remembers what the function is started again for.
func (a *author) tell(names []string, now time.Time) {
	streaks := make(map[string]int, len(names))
	for _, name := range names {
		streaks[name] = 0
		if before, again := a.streaks[name]; again && now.Sub(a.at) < soon {
			streaks[name] = before + 1
		}
	}
	a.streaks, a.at = streaks, now
}

// remember takes the fingerprint of a data file if its last page may still be dirty.
func (a *author) remember(name string, info fs.FileInfo) {
	if !info.Mode().IsRegular() || time.Since(info.ModTime()) > writebackDelay || ofPeople.MatchString(info.Name()) {
		return
	}
	if len(a.ends) >= maxPaths {
		clear(a.ends)
	}
	a.ends[name] = takeFingerprint(filepath.Join(a.dir, name), info.Size())
}

// wrote says whether the function has written a file that has just changed.
func (a *author) wrote(name string, now time.Time) bool {
	if ofPrograms.MatchString(name) {
		return true
	}
	if a.streaks[name] >= sure && now.Sub(a.at) < soon && len(a.learned) < maxPaths {
		a.learned[name] = true
	}
	path := filepath.Join(a.dir, name)
	info, err := os.Lstat(path)
	if err != nil {
		return a.ours[name] || own(filepath.Base(name), a.system.of(path, now, false), a.learned[name])
	}
	inPlace := a.ours[name] || info.Mode().IsRegular() && a.ends[name].extendedTo(path, info.Size())
	ours := own(filepath.Base(name), a.system.of(path, now, inPlace), a.learned[name])
	if info.Size() > 0 { // the writer of a file that was just truncated is not known yet
		a.remember(name, info)
		if len(a.ours) >= maxPaths {
			clear(a.ours)
		}
		a.ours[name] = ours
	}
	return ours
}

// own judges. learned says that the file has changed after each of several starts.
func own(name string, e evidence, learned bool) bool {
	switch {
	case e.holds:
		return true
	case ofPeople.MatchString(name):
		return e.wrote && learned // a person may save a program while it writes something else
	case e.known:
		return e.wrote
	}
	return learned
}
