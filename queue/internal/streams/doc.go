// Package streams is the part of streams that runs on the queue's leader. It builds the commands of the state machine
// in fsm/stream, makes the subscriptions follow the function table, and removes expired messages.
//
// A Directory says which stored stream a name means in a Kubernetes namespace.
//
// # Following the function table
//
// After every change of the table, a pure planner compares the annotations with the subscriptions and returns the
// commands that are needed. Messages wait up to 2 s for these commands, so a function gets what is published after its
// record has reached the leader.
//
//   - A record that has problems changes nothing.
//   - A broadcast subscription starts only once every queue node can deliver it.
//   - If a valid record lacks the annotation, the subscription ends, unless an operator created it or the record is
//     older than the one that did.
//   - If a function has been absent for QUEUE_ORPHAN_DEAD_AFTER and for the stream's maximum age, its subscription
//     ends, with a command of version 4 that counts its backlog. A new leader starts this time again.
//   - If a function has been absent for QUEUE_ORPHAN_DEAD_AFTER, and a message would not fit into 15/16 of the
//     capacity, the publisher's request ends the subscription, provided that such functions hold at least 1/16 of all
//     backlogs.
//   - The state machine creates streams with 24 hours and 100,000 messages, as stored logs require. If a publisher has
//     created a stream and no subscriber asks for a retention, the leader sets the defaults through a subscription that
//     begins and ends in one log entry.
//   - A subscriber that disagrees with the stream's visibility or namespace is refused. If it already has a
//     subscription, that keeps its position but creates no more calls.
//   - A stream is deleted if it is empty, no function names it, and it has had no subscriber for its maximum age.
package streams
