// Package projects serves the further loopback ports of a local stack's edge. They have the public port's TLS, limits
// and routes, but a server of their own, because they stay open while the stack's programs stop.
//
// The stack's port is SLIMFAAS_URL for its programs, and callers there are internal. A project of `slimfaas up` has
// such a port of its own if it was renamed, because another project declares the same function or job. There, its
// declared names are translated before any access rule looks at them.
//
// An untrusted function gets the public port instead. In a renamed project, a name would mean another project's
// function there, so it gets a further port that translates names and grants nothing.
package projects

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configure a Set.
type Options struct {
	// StackPort is 0 outside a local stack.
	StackPort int
	// File holds wire.LocalProjects. It is empty except under `slimfaas up`.
	File string
	Log  *slog.Logger
}

// Set has the ports of a local stack and its projects. A nil Set has none.
type Set struct {
	opts    Options
	current atomic.Pointer[wire.LocalProjects]
	reloads chan chan<- reloadResult
	ports   map[int]*Port // of the projects; used only by Run

	aliasListener *net.TCPListener // nil unless ::1 needs a listener of its own
}

type reloadResult struct {
	portErrors map[int]string
	err        error
}

// New returns a Set, or nil outside a local stack.
func New(o Options) *Set {
	if o.StackPort == 0 {
		return nil
	}
	s := &Set{opts: o, reloads: make(chan chan<- reloadResult), ports: map[int]*Port{}}
	s.current.Store(&wire.LocalProjects{})
	return s
}

// AcceptsProjects reports whether this is the stack of `slimfaas up`.
func (s *Set) AcceptsProjects() bool { return s != nil && s.opts.File != "" }

// Listen opens the stack's port on server, whose tag must be StackTag, and the IPv6Alias of the public port, whose
// address is public.
func (s *Set) Listen(ctx context.Context, server *httpserver.Server, public netip.AddrPort) error {
	if s == nil {
		return nil
	}
	err := server.Listen(ctx, net.JoinHostPort("127.0.0.1", strconv.Itoa(s.opts.StackPort)))
	if err != nil {
		return fmt.Errorf("opening EDGE_STACK_PORT: %w", err)
	}
	// A listener on all addresses includes ::1 already. Any other error means that the machine has no IPv6.
	if host := public.Addr().Unmap(); host.IsLoopback() && host.Is4() {
		s.aliasListener, err = listen(ctx, "::1", int(public.Port()))
		if errors.Is(err, syscall.EADDRINUSE) {
			s.opts.Log.Warn("localhost reaches the edge only over IPv4, because another program has its port on ::1",
				"port", public.Port())
		}
	}
	return nil
}

func listen(ctx context.Context, host string, port int) (*net.TCPListener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // as on the public port
	listener, err := config.Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	return listener.(*net.TCPListener), nil
}

// ServeAlias passes the connections of the IPv6Alias to the public port's server until ctx is done, and then closes it.
func (s *Set) ServeAlias(ctx context.Context, public *httpserver.Server) {
	if s != nil && s.aliasListener != nil {
		defer s.accept(ctx, public, s.aliasListener, IPv6Alias{})()
		<-ctx.Done()
	}
}

// Run passes the connections of the projects' ports to server until ctx is done, and then closes the ports.
func (s *Set) Run(ctx context.Context, server *httpserver.Server) {
	if s == nil {
		return
	}
	defer s.closePortsExcept(nil)
	if s.AcceptsProjects() {
		if result := s.load(ctx, server); result.err != nil {
			s.opts.Log.Error("project ports not opened", "err", result.err)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case response := <-s.reloads:
			response <- s.load(ctx, server)
		}
	}
}

// accept passes the connections of a listener to server, with a tag. stop closes the listener.
func (s *Set) accept(ctx context.Context, server *httpserver.Server, listener *net.TCPListener, tag any) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		if err := httpserver.AcceptUntilDone(ctx, listener, func(c *net.TCPConn) { server.AdoptAsOwn(c, tag) }); err != nil {
			s.opts.Log.Error("local port failed; restart SlimFaas", "address", listener.Addr().String(), "err", err)
		}
	})
	return func() {
		cancel()
		accepting.Wait()
	}
}

func (s *Set) load(ctx context.Context, server *httpserver.Server) reloadResult {
	var wanted wire.LocalProjects
	text, err := os.ReadFile(s.opts.File)
	if err == nil {
		err = json.Unmarshal(text, &wanted)
	}
	if err != nil {
		return reloadResult{err: fmt.Errorf("reading EDGE_PROJECTS_FILE: %w", err)}
	}
	s.closePortsExcept(wanted.Ports)
	s.current.Store(&wanted)
	portErrors := map[int]string{}
	for number, names := range wanted.Ports {
		if p := s.ports[number]; p != nil {
			p.names.Store(&names)
		} else if err := s.openPort(ctx, server, number, &names); err != nil {
			s.opts.Log.Error("project port not opened", "directory", names.Folder, "err", err)
			portErrors[number] = err.Error()
		}
	}
	return reloadResult{portErrors: portErrors}
}

func (s *Set) openPort(ctx context.Context, server *httpserver.Server, number int, names *wire.LocalProject) error {
	listener, err := listen(ctx, "127.0.0.1", number)
	if err != nil {
		return err
	}
	p := &Port{}
	p.names.Store(names)
	p.close = s.accept(ctx, server, listener, p)
	s.ports[number] = p
	return nil
}

func (s *Set) closePortsExcept(keep map[int]wire.LocalProject) {
	for number, p := range s.ports {
		if _, ok := keep[number]; !ok {
			p.close()
			delete(s.ports, number)
		}
	}
}

// WithReloadRoute adds wire.LocalPathReloadProjects to a handler. The route needs no key, because it takes no input.
func (s *Set) WithReloadRoute(next http.Handler) http.Handler {
	if !s.AcceptsProjects() {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || r.URL.Path != wire.LocalPathReloadProjects {
			next.ServeHTTP(w, r)
			return
		}
		response := make(chan reloadResult, 1)
		select {
		case s.reloads <- response:
		case <-r.Context().Done():
			return
		}
		result := <-response
		if result.err != nil {
			http.Error(w, result.err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(result.portErrors) // the supervisor asks again
	})
}

// HasPort reports whether the stack or a project has this port.
func (s *Set) HasPort(number int) bool {
	if s == nil {
		return false
	}
	_, ok := s.current.Load().Ports[number]
	return ok || number == s.opts.StackPort
}

// Suggester returns the formatter for the commands that this edge's messages suggest.
func (s *Set) Suggester() wire.Suggester {
	if s == nil {
		return wire.Suggester{}
	}
	return wire.Suggester{AmbiguousNames: s.current.Load().AmbiguousNames}
}
