// policies runs kube-network-policies outside a pod: policies KUBECONFIG NODE.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/kube-network-policies/pkg/networkpolicy"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	client := kubernetes.NewForConfigOrDie(config)
	factory := informers.NewSharedInformerFactory(client, 0)
	core := factory.Core().V1()
	// The cluster queues packets with iptables. Whenever the controller replaces its own nftables table, as for each new
	// pod, the kernel drops all queued packets. That cannot be turned off, so the table gets a name that is too long.
	options := networkpolicy.Config{NodeName: os.Args[2], QueueID: 100, NFTableName: strings.Repeat("x", 300)}
	controller, err := networkpolicy.NewController(client, factory.Networking().V1().NetworkPolicies(),
		core.Namespaces(), core.Pods(), nil, nil, nil, nil, options)
	if err != nil {
		log.Fatal(err)
	}
	factory.Start(ctx.Done())
	if err := controller.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
