package natsserver

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Role identifies a program on the bus, the NATS cluster that the queue nodes form. Each role authenticates
// with one nkey, a NATS key pair.
type Role string

// Values of Role. The edge is the proxy, the queue stores async calls, and the scaler starts and stops
// replicas.
const (
	RoleEdge   Role = "edge"
	RoleQueue  Role = "queue"
	RoleScaler Role = "scaler"
)

// Roles lists all roles in a fixed order.
var Roles = []Role{RoleEdge, RoleQueue, RoleScaler}

// InboxSubject returns the wildcard subject on which the role receives replies. It must match the inbox prefix that
// the clients in package shared/busclient set.
func (r Role) InboxSubject() string { return "_INBOX." + string(r) + ".>" }

// subjectRule lists the roles that may publish and subscribe to a subject.
type subjectRule struct {
	subject     string
	publishers  []Role
	subscribers []Role
}

// subjectRules lists all allowed traffic on the bus; the server denies everything else. Each rule gives the
// subject, its publishers and its subscribers. Package wire documents the subjects.
//
// Some subjects carry requests. A reply goes to the requesting client's inbox, a subject with a random name
// under its role's InboxSubject. The name is not known in advance, so a replying role may publish to all inboxes of
// the requesting role.
var subjectRules = []subjectRule{
	{wire.SubjectWake, []Role{RoleEdge}, []Role{RoleScaler}},
	{wire.SubjectReplicaHint, []Role{RoleScaler}, []Role{RoleEdge, RoleScaler}},
	{wire.SubjectRecord, []Role{RoleScaler}, []Role{RoleEdge, RoleQueue, RoleScaler}}, // a function table entry
	{wire.SubjectDigest, []Role{RoleScaler}, []Role{RoleEdge, RoleQueue, RoleScaler}}, // a function table summary
	{wire.SubjectDigestRequest, []Role{RoleScaler}, []Role{RoleEdge, RoleQueue, RoleScaler}},
	{wire.SubjectLoad, []Role{RoleEdge}, []Role{RoleEdge, RoleScaler}},
	{wire.SubjectLoadRequest, []Role{RoleEdge, RoleScaler}, []Role{RoleEdge}},
	{wire.SubjectAttempts, []Role{RoleEdge}, []Role{RoleEdge}},
	{wire.SubjectDemand, []Role{RoleQueue}, []Role{RoleScaler}},
	{wire.SubjectCoordinationChanged, []Role{RoleQueue}, []Role{RoleScaler}}, // a replica override or a lock has changed
	{wire.SubjectJobs, []Role{RoleQueue}, []Role{RoleScaler}},
	{wire.SubjectExplain, []Role{RoleEdge}, []Role{RoleScaler}},
	{wire.SubjectStatsFlush, []Role{RoleEdge}, []Role{RoleEdge, RoleScaler}},
	{wire.SubjectEdgeHello, []Role{RoleEdge}, []Role{RoleEdge}},
	{wire.SubjectEventShare + ".*", []Role{RoleEdge}, []Role{RoleEdge}}, // * is the receiving edge process's ID

	// Replies to SubjectExplain, SubjectEventShare and SubjectAttempts.
	{RoleEdge.InboxSubject(), []Role{RoleEdge, RoleScaler}, []Role{RoleEdge}},
	// Replies to SubjectDigestRequest.
	{RoleScaler.InboxSubject(), []Role{RoleEdge, RoleQueue, RoleScaler}, []Role{RoleScaler}},
	{RoleQueue.InboxSubject(), nil, []Role{RoleQueue}}, // no publishers: the queue sends no requests, so nobody replies
}

// permissionsFor derives the permissions of a role from subjectRules.
func permissionsFor(r Role) *server.Permissions {
	var publish, subscribe []string
	for _, rule := range subjectRules {
		if slices.Contains(rule.publishers, r) {
			publish = append(publish, rule.subject)
		}
		if slices.Contains(rule.subscribers, r) {
			subscribe = append(subscribe, rule.subject)
		}
	}
	return &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: publish},
		Subscribe: &server.SubjectPermission{Allow: subscribe},
	}
}
