// Enforces the NetworkPolicies of one simulated node with nftables: enforcer KUBECONFIG NODE.
// It is the policy controller of kube-router, without its routing.
package main

import (
	"context"
	"log"
	"os"
	"sync"

	"github.com/cloudnativelabs/kube-router/v2/pkg/controllers/netpol"
	"github.com/cloudnativelabs/kube-router/v2/pkg/healthcheck"
	"github.com/cloudnativelabs/kube-router/v2/pkg/options"
	"github.com/cloudnativelabs/kube-router/v2/pkg/svcip"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

type watches struct{ pods, namespaces, policies cache.SharedIndexInformer }

func (w watches) Pods() cache.SharedIndexInformer            { return w.pods }
func (w watches) Namespaces() cache.SharedIndexInformer      { return w.namespaces }
func (w watches) NetworkPolicies() cache.SharedIndexInformer { return w.policies }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config := options.NewKubeRouterConfig()
	config.HostnameOverride, config.EnableIPv4, config.UseNftablesForNetpol = os.Args[2], true, true
	client := must(kubernetes.NewForConfig(must(clientcmd.BuildConfigFromFlags("", os.Args[1]))))
	all := informers.NewSharedInformerFactory(client, 0)
	core := all.Core().V1()
	seen := watches{core.Pods().Informer(), core.Namespaces().Informer(), all.Networking().V1().NetworkPolicies().Informer()}
	never := make(chan struct{})
	all.Start(never)
	all.WaitForCacheSync(never)
	ranges := must(svcip.NewValidator(svcip.Config{ClusterIPCIDRs: config.ClusterIPCIDRs, EnableIPv4: true}))
	tables := must(netpol.NewKnftablesInterfaces(context.Background(), config))
	controller := must(netpol.NewNetworkPolicyController(client, config, seen, new(sync.Mutex), nil, nil, nil, ranges, tables))
	beats, running := make(chan *healthcheck.ControllerHeartbeat), new(sync.WaitGroup)
	running.Add(1)
	go controller.Run(beats, never, running)
	for range beats {
	}
}
