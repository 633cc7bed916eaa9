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

func (w *LogWatcher) signalChanges() {
	for {
		select {
		case event, isOpen := <-w.notifier.Events:
			if !isOpen {
				return
			}
			w.mu.Lock()
			w.signals[filepath.Base(event.Name)].Send() // does nothing for a file without a subscription
			w.mu.Unlock()
		case <-w.notifier.Errors: // events of any file may have been lost
			w.mu.Lock()
			for _, signal := range w.signals {
				signal.Send()
			}
			w.mu.Unlock()
		}
	}
}
