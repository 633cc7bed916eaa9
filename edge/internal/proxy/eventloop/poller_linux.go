package eventloop

import (
	"fmt"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

// poller is an epoll instance, and implements upstream.Watcher. Go's own poller must not know the instance: that poller
// would wake another thread with each event.
type poller struct {
	epoll  int
	waker  int // an eventfd
	events [256]event

	mu     sync.RWMutex // guards closed, so that no other goroutine uses the descriptors after their end
	closed bool
}

type event unix.EpollEvent

func (e *event) fd() int { return int(e.Fd) }

// ends says that nothing more will come.
func (e *event) ends() bool { return e.Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0 }

func newPoller() (p *poller, err error) {
	p = &poller{}
	if p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, fmt.Errorf("creating an epoll instance: %w", err)
	}
	if p.waker, err = unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC); err != nil {
		_ = unix.Close(p.epoll)
		return nil, fmt.Errorf("creating an eventfd: %w", err)
	}
	if err := p.Watch(p.waker); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// Watch implements upstream.Watcher. Each arrival is told once.
func (p *poller) Watch(fd int) error {
	wanted := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(fd)}
	if err := unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &wanted); err != nil {
		return fmt.Errorf("adding a descriptor to an epoll instance: %w", err)
	}
	return nil
}

// Forget implements upstream.Watcher.
func (p *poller) Forget(fd int) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if !p.closed {
		_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, fd, nil) // fails for a descriptor that is not watched
	}
}

// Quiet implements upstream.Watcher.
func (*poller) Quiet(fd int) bool {
	var one [1]byte
	_, errno := transfer(unix.SYS_RECVFROM, fd, one[:], unix.MSG_PEEK)
	return errno == syscall.EAGAIN
}

// wake ends the wait that is under way, or the next wait. Any goroutine may call wake.
func (p *poller) wake() {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if !p.closed {
		_, _ = unix.Write(p.waker, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // fails only if wakes have piled up
	}
}

// wait for events of sockets, or for wake.
//
// Go takes the processor from a thread that stays in a system call for 20 µs, and keeps another thread looking for
// such calls. That costs more than a short wait gains. With hold, the beginning of the wait is hidden from Go.
func (p *poller) wait(within time.Duration, hold bool) (events []event, woken bool) {
	hidden := uintptr(0)
	if hold {
		hidden = uintptr(longWait.Milliseconds())
	}
	first, most := unsafe.Pointer(&p.events[0]), uintptr(len(p.events)) //nolint:gosec // the kernel fills the array
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.epoll), uintptr(first), most, hidden, 0, 0)
	if errno == 0 && n == 0 {
		ms := -1
		if within != forever {
			ms = int(within.Milliseconds())
		}
		n, _, errno = unix.Syscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.epoll), uintptr(first), most, uintptr(ms), 0, 0)
	}
	if errno != 0 {
		return nil, false // a signal
	}
	events = p.events[:n]
	for i := range events {
		woken = woken || events[i].fd() == p.waker
	}
	if woken {
		var count [8]byte
		_, _ = unix.Read(p.waker, count[:]) // fails only if there was no wake
	}
	return events, woken
}

func (p *poller) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	_ = unix.Close(p.waker)
	_ = unix.Close(p.epoll)
}

func read(fd int, b []byte) (int, syscall.Errno) { return transfer(unix.SYS_RECVFROM, fd, b, 0) }

func write(fd int, b []byte) (int, syscall.Errno) {
	return transfer(unix.SYS_SENDTO, fd, b, unix.MSG_NOSIGNAL)
}

// transfer receives or sends on a socket. The call never blocks, so Go need not know of the call.
func transfer(call uintptr, fd int, b []byte, flags uintptr) (int, syscall.Errno) {
	n, _, errno := unix.RawSyscall6(call, uintptr(fd),
		uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), //nolint:gosec // the kernel keeps to the length
		flags|unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return -1, errno
	}
	return int(n), 0
}
