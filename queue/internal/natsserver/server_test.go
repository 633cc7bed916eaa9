package natsserver

import (
	"cmp"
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

// keyring holds an nkey (NATS key) pair for each role, that is, for each type of client, such as edge or
// scaler.
type keyring struct {
	publicKeys map[Role]string
	keyPairs   map[Role]nkeys.KeyPair
}

func newKeyring(t *testing.T) keyring {
	t.Helper()
	keys := keyring{map[Role]string{}, map[Role]nkeys.KeyPair{}}
	for _, r := range Roles {
		pair, err := nkeys.CreateUser()
		if err != nil {
			t.Fatal(err)
		}
		keys.publicKeys[r], err = pair.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		keys.keyPairs[r] = pair
	}
	return keys
}

// connect connects to url as role r. The returned channel receives the connection's asynchronous errors, such
// as permission violations.
func (keys keyring) connect(t *testing.T, url string, r Role, extra ...nats.Option) (*nats.Conn, chan error) {
	t.Helper()
	errs := make(chan error, 64)
	c, err := nats.Connect(url, append(extra,
		nats.Timeout(testkit.Deadline),
		nats.Nkey(keys.publicKeys[r], keys.keyPairs[r].Sign),
		// Each role receives replies under its own subject prefix.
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
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.ClientAddress = "127.0.0.1:0"
	c.handshakeTimeout = testkit.Deadline
	s, err := Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	return s
}

// startCluster starts three servers and waits until each is connected to the other two.
func startCluster(t *testing.T, keys keyring) []*Server {
	t.Helper()
	routesAddresses := testkit.FreeAddresses(t, 3)
	var servers []*Server
	for i := range 3 {
		peers := slices.Delete(slices.Clone(routesAddresses), i, i+1)
		servers = append(servers, startServer(t, Config{
			Node:           "queue-" + string(rune('0'+i)),
			RoutesAddress:  routesAddresses[i],
			Peers:          peers,
			RoutesPassword: "secret",
			Keys:           keys.publicKeys,
		}))
	}
	for _, s := range servers {
		testkit.Eventually(t, 10*time.Second, "two peers", func() bool { return len(s.ConnectedPeerNames()) == 2 })
	}
	return servers
}

// The scaler publishes function records, which describe one function each, on wire.SubjectRecord. They must
// reach the edges on every server of the cluster.
func TestMessagesReachEveryServerOfTheCluster(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	servers := startCluster(t, keys)
	got := make(chan string, 64)
	for _, s := range servers {
		c, _ := keys.connect(t, s.URL(), RoleEdge)
		if _, err := c.Subscribe(wire.SubjectRecord, func(*nats.Msg) { got <- s.URL() }); err != nil {
			t.Fatal(err)
		}
		if err := c.FlushTimeout(testkit.Deadline); err != nil {
			t.Fatal(err)
		}
	}
	scaler, _ := keys.connect(t, servers[0].URL(), RoleScaler)
	// Subscriptions propagate between nodes asynchronously, so publish repeatedly.
	receivedOn := map[string]bool{}
	testkit.Eventually(t, 10*time.Second, "record on three nodes", func() bool {
		_ = scaler.Publish(wire.SubjectRecord, []byte("x"))
		_ = scaler.FlushTimeout(testkit.Deadline)
		for {
			select {
			case url := <-got:
				receivedOn[url] = true
				continue
			default:
			}
			return len(receivedOn) == 3
		}
	})
}

func TestRolesMayUseOnlyTheirSubjects(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: keys.publicKeys})
	var subjects []string
	for _, rule := range subjectRules {
		subjects = append(subjects, rule.subject)
	}
	// Add subjects outside the rules. ">" is the NATS wildcard, which can be subscribed to but not published
	// to.
	subjects = append(subjects, "slimfaas.>", ">", "$SYS.REQ.SERVER.PING", "_INBOX.>", "somebody.else")
	for _, r := range Roles {
		publishTo, subscribeTo := permissionsFor(r).Publish.Allow, permissionsFor(r).Subscribe.Allow
		for _, subject := range subjects {
			if allowed := slices.Contains(subscribeTo, subject); isDenied(t, keys, s, r, func(c *nats.Conn) error {
				_, err := c.SubscribeSync(subject)
				return err
			}) == allowed {
				t.Errorf("%s subscribes to %s: want allowed=%v", r, subject, allowed)
			}
			if slices.Contains([]byte(subject), '>') {
				continue
			}
			if allowed := slices.Contains(publishTo, subject); isDenied(t, keys, s, r, func(c *nats.Conn) error {
				return c.Publish(subject, nil)
			}) == allowed {
				t.Errorf("%s publishes to %s: want allowed=%v", r, subject, allowed)
			}
		}
	}
}

// isDenied runs action on a new connection and reports whether the server denied permission.
func isDenied(t *testing.T, keys keyring, s *Server, r Role, action func(*nats.Conn) error) bool {
	t.Helper()
	c, errs := keys.connect(t, s.URL(), r)
	defer c.Close()
	if err := action(c); err != nil {
		t.Fatal(err)
	}
	if err := c.FlushTimeout(testkit.Deadline); err != nil {
		t.Fatal(err)
	}
	return errors.Is(c.LastError(), nats.ErrPermissionViolation) || len(errs) > 0
}

func TestRepliesReachRequestingRoleInbox(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: keys.publicKeys})
	queue, _ := keys.connect(t, s.URL(), RoleQueue)
	// The subject is only an example of a request that the scaler may send and the queue may respond to.
	if _, err := queue.Subscribe(wire.SubjectDigestRequest, func(m *nats.Msg) {
		_ = m.Respond([]byte("digest"))
	}); err != nil {
		t.Fatal(err)
	}
	if err := queue.FlushTimeout(testkit.Deadline); err != nil {
		t.Fatal(err)
	}
	scaler, _ := keys.connect(t, s.URL(), RoleScaler)
	reply, err := scaler.Request(wire.SubjectDigestRequest, nil, testkit.Deadline)
	if err != nil || string(reply.Data) != "digest" {
		t.Fatalf("reply %v, error %v", reply, err)
	}
}

func TestInvalidCredentialsAreRejected(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: keys.publicKeys})
	otherKeys := newKeyring(t)
	for name, option := range map[string]nats.Option{
		// The name only stands in for an option that supplies credentials.
		"no credentials":    nats.Name("anonymous"),
		"password":          nats.UserInfo("edge", "edge"),
		"unknown key":       nats.Nkey(otherKeys.publicKeys[RoleEdge], otherKeys.keyPairs[RoleEdge].Sign),
		"wrong signature":   nats.Nkey(keys.publicKeys[RoleEdge], otherKeys.keyPairs[RoleEdge].Sign),
		"route credentials": nats.UserInfo(routesUser, "secret"),
	} {
		if c, err := nats.Connect(s.URL(), option, nats.Timeout(testkit.Deadline)); err == nil {
			c.Close()
			t.Errorf("%s: Connect() succeeded, want %v", name, nats.ErrAuthorization)
		} else if !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%s: Connect() error = %v, want %v", name, err, nats.ErrAuthorization)
		}
	}
}

func TestNodeWithWrongPasswordCannotJoin(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	servers := startCluster(t, keys)
	intruder := startServer(t, Config{
		Node:           "queue-9",
		RoutesAddress:  testkit.FreeAddresses(t, 1)[0],
		Peers:          []string{servers[0].nats.ClusterAddr().String()},
		RoutesPassword: "guess",
		Keys:           keys.publicKeys,
	})
	member, _ := keys.connect(t, servers[0].URL(), RoleScaler)
	intruderClient, _ := keys.connect(t, intruder.URL(), RoleEdge)
	sub, err := intruderClient.SubscribeSync(wire.SubjectRecord)
	if err != nil || intruderClient.FlushTimeout(testkit.Deadline) != nil {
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
	if n := len(servers[0].ConnectedPeerNames()); n != 2 {
		t.Fatalf("connected peers = %d, want 2", n)
	}
}

func TestOversizedMessagesAreRefusedAtTheClient(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	s := startServer(t, Config{Node: "queue-0", Keys: keys.publicKeys})
	c, _ := keys.connect(t, s.URL(), RoleEdge)
	if err := c.Publish(wire.SubjectLoad, make([]byte, wire.MaxBusMessage+1)); !errors.Is(err, nats.ErrMaxPayload) {
		t.Fatalf("Publish() of an oversized message = %v, want %v", err, nats.ErrMaxPayload)
	}
}

// Lame duck mode is NATS's graceful shutdown, in which the server asks its clients to reconnect elsewhere.
func TestLameDuckSendsClientsToAnotherNode(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	servers := startCluster(t, keys)
	reconnectedTo := make(chan string, 1)
	c, _ := keys.connect(t, servers[0].URL()+","+servers[1].URL(), RoleEdge, nats.DontRandomize(), nats.MaxReconnects(-1),
		nats.ReconnectWait(10*time.Millisecond), nats.ReconnectHandler(func(c *nats.Conn) {
			reconnectedTo <- c.ConnectedServerName()
		}))
	if err := servers[0].CheckReady(); err != nil {
		t.Errorf("before the shutdown: %v", err)
	}
	start := time.Now()
	servers[0].ShutDownGracefully()
	testkit.CheckDuration(t, "lame duck mode", time.Since(start), 3*time.Second)
	select {
	case name := <-reconnectedTo:
		if name != "queue-1" {
			t.Fatalf("client is at %s", name)
		}
	case <-time.After(testkit.Deadline):
		t.Fatalf("client did not move; status %s", c.Status())
	}
	if servers[0].CheckReady() == nil {
		t.Error("a stopped server reports that it is ready")
	}
}

func TestStartRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	keys := newKeyring(t)
	for name, c := range map[string]Config{
		"no keys": {Node: "queue-0", ClientAddress: "127.0.0.1:0"},
		"no password": {
			Node: "queue-0", ClientAddress: "127.0.0.1:0", RoutesAddress: "127.0.0.1:0", Peers: []string{"127.0.0.1:1"},
			Keys: keys.publicKeys,
		},
		"bad address": {Node: "queue-0", ClientAddress: "nowhere", Keys: keys.publicKeys},
	} {
		if s, err := Start(t.Context(), c); err == nil {
			s.Stop()
			t.Errorf("%s: Start() succeeded, want an error", name)
		}
	}
}
