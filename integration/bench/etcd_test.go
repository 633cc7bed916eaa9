//go:build bench

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
)

// The numbers of the fields in etcd's PutRequest and RangeRequest.
const (
	etcdKeyField   = 1
	etcdValueField = 2
)

// etcdPeer is an etcd cluster, and one gRPC connection to its leader. Like the queue, it syncs a write on a majority
// of its nodes before it responds, and its reads are linearizable.
type etcdPeer struct {
	pids []int
	conn *grpc.ClientConn
}

func startEtcd(t *testing.T, nodes int) *etcdPeer {
	ports := freePorts(t, 2*nodes)
	clientPorts, peerPorts := ports[:nodes], ports[nodes:]
	var members []string
	for i, port := range peerPorts {
		members = append(members, fmt.Sprintf("n%d=http://127.0.0.1:%s", i, port))
	}
	p := &etcdPeer{}
	for i := range nodes {
		clientURL, peerURL := "http://127.0.0.1:"+clientPorts[i], "http://127.0.0.1:"+peerPorts[i]
		p.pids = append(p.pids, proxies.Start(t, proxies.Find("etcd"),
			"--name", fmt.Sprint("n", i), "--data-dir", t.TempDir(), "--initial-cluster", strings.Join(members, ","),
			"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL,
			"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
			"--log-level", "error", "--quota-backend-bytes", "8000000000"))
	}
	var leaderAddr string
	pollUntilNil(t, "etcd has a leader", 100*time.Millisecond, func() error {
		for _, port := range clientPorts {
			if leaderAddr = "127.0.0.1:" + port; isEtcdLeader(leaderAddr) {
				return nil
			}
		}
		return errors.New("no node reports that it leads")
	})
	var err error
	p.conn, err = grpc.NewClient(leaderAddr, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	harness.Must(t, err)
	t.Cleanup(func() { _ = p.conn.Close() })
	return p
}

func isEtcdLeader(addr string) bool {
	response, err := cluster.Client.Get("http://" + addr + "/metrics")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	return err == nil && strings.Contains(string(metrics), "\netcd_server_is_leader 1\n")
}

func (p *etcdPeer) put(ctx context.Context, key string, value []byte) error {
	_, err := p.call(ctx, "Put", appendField(appendField(nil, etcdKeyField, []byte(key)), etcdValueField, value))
	return err
}

// get reads a key, and fails if the response is too short for a value of wantBytes.
func (p *etcdPeer) get(ctx context.Context, key string, wantBytes int) error {
	response, err := p.call(ctx, "Range", appendField(nil, etcdKeyField, []byte(key)))
	if err == nil && len(response) < wantBytes {
		return fmt.Errorf("the response for %s has %d bytes, want at least %d", key, len(response), wantBytes)
	}
	return err
}

// call sends and returns encoded messages, so that the module needs none of etcd's packages.
func (p *etcdPeer) call(ctx context.Context, method string, encodedRequest []byte) ([]byte, error) {
	var request, response emptypb.Empty
	request.ProtoReflect().SetUnknown(encodedRequest)
	err := p.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, &request, &response)
	return response.ProtoReflect().GetUnknown(), err
}

func appendField(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}
