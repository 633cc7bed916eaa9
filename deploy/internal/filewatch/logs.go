package filewatch

import (
	"path/filepath"
	"sync"

	"github.com/fsnotify/fsnotify"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// LogWatcher tells the readers of the logs in one directory when to read again.
type LogWatcher struct {
	dir      string
	notifier *fsnotify.Watcher // nil if the system has refused one
	running  sync.WaitGroup

	mu      sync.Mutex
	signals map[string]notify.Signal // by file name
}

// NewLogWatcher returns a watcher for dir, which need not exist yet. The caller must close it.
func NewLogWatcher(dir string) *LogWatcher {
	w := &LogWatcher{
		dir:     dir,
		signals: map[string]notify.Signal{},
	}
	if notifier, err := fsnotify.NewWatcher(); err == nil {
		w.notifier = notifier
		w.running.Go(w.signalChanges)
	}
	return w
}

// Subscribe returns a signal for each time that the named file is created, written or rotated. It replaces an earlier
// subscription to that file. It returns nil if the directory cannot be watched, and the caller must then poll.
// It must also poll once the signal is closed.
func (w *LogWatcher) Subscribe(name string) notify.Signal {
	if w.notifier == nil || w.notifier.Add(w.dir) != nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.signals[name] = notify.NewSignal()
	return w.signals[name]
}

// Close stops the signals.
func (w *LogWatcher) Close() {
	if w.notifier != nil {
		_ = w.notifier.Close()
	}
	w.running.Wait()
}

// signal passes an event on. If a log or the directory is deleted, it ends all subscriptions, because a directory that
// is created again is not watched. The directory's own event comes only when no log in it is open.
func (w *LogWatcher) signal(event fsnotify.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	subscriber := w.signals[filepath.Base(event.Name)]
	isLogDeleted := subscriber != nil && event.Has(fsnotify.Remove)
	isDirGone := event.Name == w.dir && event.Has(fsnotify.Remove|fsnotify.Rename)
	if !isLogDeleted && !isDirGone {
		subscriber.Send() // does nothing for a file without a subscription
		return
	}
	for _, signal := range w.signals {
		close(signal)
	}
	clear(w.signals)
}

func (w *LogWatcher) signalChanges() {
	for {
		select {
		case event, isOpen := <-w.notifier.Events:
			if !isOpen {
				return
			}
			w.signal(event)
		case <-w.notifier.Errors: //nolint:errcheck // whatever it is, events of any file may have been lost
			w.mu.Lock()
			for _, signal := range w.signals {
				signal.Send()
			}
			w.mu.Unlock()
		}
	}
}
