package natsserver

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// keyring holds an nkey pair for each role.
type keyring struct {
	public map[Role]string
	pair   map[Role]nkeys.KeyPair
}

func newKeyring(t *testing.T) keyring {
	t.Helper()
	k := keyring{map[Role]string{}, map[Role]nkeys.KeyPair{}}
	for _, r := range Roles {
		pair, err := nkeys.CreateUser()
		if err != nil {
			t.Fatal(err)
		}
		k.public[r], err = pair.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		k.pair[r] = pair
	}
	return k
}

func (k keyring) connect(t *testing.T, url string, r Role, extra ...nats.Option) (*nats.Conn, chan error) {
	t.Helper()
	errs := make(chan error, 64)
	c, err := nats.Connect(url, append(extra,
		nats.Nkey(k.public[r], k.pair[r].Sign),
		nats.CustomInboxPrefix("_INBOX."+string(r)),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { errs <- err }),
	)...)
	if err != nil {
		t.Fatalf("connecting as %s: %v", r, err)
	}
	t.Cleanup(c.Close)
	return c, errs
}

func startServer(t *testing.T, c Config) *Server {
	t.Helper()
	c.Log = slog.New(slog.DiscardHandler)
	c.ClientAddress = "127.0.0.1:0"
	s, err := Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	return s
}

func startMesh(t *testing.T, k keyring) []*Server {
	t.Helper()
	routes := testkit.FreeAddresses(t, 3)
	var servers []*Server
	for i := range 3 {
		peers := slices.Delete(slices.Clone(routes), i, i+1)
		servers = append(servers, startServer(t, Config{
			Node: "queue-" + string(rune('0'+i)), RoutesAddress: routes[i], Peers: peers, RoutesPassword: "secret",
			Keys: k.public,
		}))
	}
	for _, s := range servers {
		testkit.Eventually(t, 10*time.Second, "two peers", func() bool { return len(s.Peers()) == 2 })
	}
	return servers
}

func TestMessagesReachEveryNodeOfTheMesh(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	servers := startMesh(t, k)
	got := make(chan string, 64)
	for _, s := range servers {
		c, _ := k.connect(t, s.URL(), RoleEdge)
		if _, err := c.Subscribe(wire.SubjectRecord, func(*nats.Msg) { got <- s.URL() }); err != nil {
			t.Fatal(err)
		}
		if err := c.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	scaler, _ := k.connect(t, servers[0].URL(), RoleScaler)
	// Subscriptions propagate between nodes asynchronously, so publish repeatedly.
	seen := map[string]bool{}
	testkit.Eventually(t, 10*time.Second, "record on three nodes", func() bool {
		_ = scaler.Publish(wire.SubjectRecord, []byte("x"))
		_ = scaler.Flush()
		for {
			select {
			case url := <-got:
				seen[url] = true
				continue
			default:
			}
			return len(seen) == 3
		}
	})
}

func TestRolesMayUseOnlyTheirSubjects(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: k.public})
	var subjects []string
	for _, l := range subjectRules {
		subjects = append(subjects, l.subject)
	}
	subjects = append(subjects, "slimfaas.>", ">", "$SYS.REQ.SERVER.PING", "_INBOX.>", "somebody.else")
	for _, r := range Roles {
		publishTo, listenTo := permissionsFor(r).Publish.Allow, permissionsFor(r).Subscribe.Allow
		for _, subject := range subjects {
			if allowed := slices.Contains(listenTo, subject); isDenied(t, k, s, r, func(c *nats.Conn) error {
				_, err := c.SubscribeSync(subject)
				return err
			}) == allowed {
				t.Errorf("%s subscribes to %s: want allowed=%v", r, subject, allowed)
			}
			if slices.Contains([]byte(subject), '>') {
				continue
			}
			if allowed := slices.Contains(publishTo, subject); isDenied(t, k, s, r, func(c *nats.Conn) error {
				return c.Publish(subject, nil)
			}) == allowed {
				t.Errorf("%s publishes to %s: want allowed=%v", r, subject, allowed)
			}
		}
	}
}

// isDenied runs action on a new connection and reports whether the server denied permission.
func isDenied(t *testing.T, k keyring, s *Server, r Role, action func(*nats.Conn) error) bool {
	t.Helper()
	c, errs := k.connect(t, s.URL(), r)
	defer c.Close()
	if err := action(c); err != nil {
		t.Fatal(err)
	}
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	return errors.Is(c.LastError(), nats.ErrPermissionViolation) || len(errs) > 0
}

func TestRepliesReachRequestingRoleInbox(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: k.public})
	queue, _ := k.connect(t, s.URL(), RoleQueue)
	if _, err := queue.Subscribe(wire.SubjectTableAsk, func(m *nats.Msg) { _ = m.Respond([]byte("digest")) }); err != nil {
		t.Fatal(err)
	}
	if err := queue.Flush(); err != nil {
		t.Fatal(err)
	}
	scaler, _ := k.connect(t, s.URL(), RoleScaler)
	reply, err := scaler.Request(wire.SubjectTableAsk, nil, 2*time.Second)
	if err != nil || string(reply.Data) != "digest" {
		t.Fatalf("reply %v, error %v", reply, err)
	}
}

func TestInvalidCredentialsAreRejected(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: k.public})
	otherKeys := newKeyring(t)
	for name, option := range map[string]nats.Option{
		"no credentials":    nats.Timeout(2 * time.Second),
		"password":          nats.UserInfo("edge", "edge"),
		"unknown key":       nats.Nkey(otherKeys.public[RoleEdge], otherKeys.pair[RoleEdge].Sign),
		"wrong signature":   nats.Nkey(k.public[RoleEdge], otherKeys.pair[RoleEdge].Sign),
		"route credentials": nats.UserInfo(routesUser, "secret"),
	} {
		if c, err := nats.Connect(s.URL(), option); err == nil {
			c.Close()
			t.Errorf("%s: connected", name)
		} else if !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodeWithWrongPasswordCannotJoin(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	servers := startMesh(t, k)
	intruder := startServer(t, Config{
		Node: "queue-9", RoutesAddress: testkit.FreeAddresses(t, 1)[0],
		Peers:          []string{servers[0].nats.ClusterAddr().String()},
		RoutesPassword: "guess", Keys: k.public,
	})
	member, _ := k.connect(t, servers[0].URL(), RoleScaler)
	intruderClient, _ := k.connect(t, intruder.URL(), RoleEdge)
	sub, err := intruderClient.SubscribeSync(wire.SubjectRecord)
	if err != nil || intruderClient.Flush() != nil {
		t.Fatal(err)
	}
	for range 20 {
		if err := member.Publish(wire.SubjectRecord, nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := sub.NextMsg(300 * time.Millisecond); !errors.Is(err, nats.ErrTimeout) {
		t.Fatalf("a node with the wrong password received a message: %v", err)
	}
	if n := len(servers[0].Peers()); n != 2 {
		t.Fatalf("%d peers", n)
	}
}

func TestOversizedMessagesAreRefusedAtTheClient(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: k.public})
	c, _ := k.connect(t, s.URL(), RoleEdge)
	if err := c.Publish(wire.SubjectLoad, make([]byte, wire.MaxBusMessage+1)); !errors.Is(err, nats.ErrMaxPayload) {
		t.Fatalf("error %v", err)
	}
}

func TestLameDuckSendsClientsToAnotherNode(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	servers := startMesh(t, k)
	reconnectedTo := make(chan string, 1)
	c, _ := k.connect(t, servers[0].URL()+","+servers[1].URL(), RoleEdge, nats.DontRandomize(), nats.MaxReconnects(-1),
		nats.ReconnectWait(10*time.Millisecond), nats.ReconnectHandler(func(c *nats.Conn) {
			reconnectedTo <- c.ConnectedServerName()
		}))
	begin := time.Now()
	servers[0].LameDuck()
	if took := time.Since(begin); took > 3*time.Second {
		t.Errorf("lame duck took %s", took)
	}
	select {
	case name := <-reconnectedTo:
		if name != "queue-1" {
			t.Fatalf("client is at %s", name)
		}
	case <-time.After(5 * time.Second):
		t.Fatalf("client did not move; status %s", c.Status())
	}
	if servers[0].Ready() == nil {
		t.Error("a stopped server reports that it is ready")
	}
}

func TestStartRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	k := newKeyring(t)
	for name, c := range map[string]Config{
		"no keys": {Node: "queue-0", ClientAddress: "127.0.0.1:0"},
		"no password": {
			Node: "queue-0", ClientAddress: "127.0.0.1:0", RoutesAddress: "127.0.0.1:0", Peers: []string{"127.0.0.1:1"},
			Keys: k.public,
		},
		"bad address": {Node: "queue-0", ClientAddress: "nowhere", Keys: k.public},
	} {
		if s, err := Start(t.Context(), c); err == nil {
			s.Stop()
			t.Errorf("%s: started", name)
		}
	}
}
