package failover

// UpstreamArgs are flags of upstream's components that go with a Controller, by flag name without dashes.
type UpstreamArgs struct {
	APIServer         map[string]string
	ControllerManager map[string]string
}

// Upstream returns them. The kubelet keeps its defaults: a Lease renewed every 10 s costs few writes, and the Controller hears of dead
// machines in other ways.
func Upstream() UpstreamArgs {
	return UpstreamArgs{
		APIServer: map[string]string{
			// Of pods that say nothing themselves. Whoever marks a node as silent has waited already.
			"default-unreachable-toleration-seconds": "2",
			// The kubelet itself says that it is not ready, as it does for some seconds whenever atoll is started or upgraded: no
			// reason to move a pod that runs.
			"default-not-ready-toleration-seconds": "60",
		},
		ControllerManager: map[string]string{
			"node-monitor-period": "2s",
			// For nodes whose machine still answers on the LAN: atoll on it has ended, and may be started again, with the pods running
			// on. And for many at once, as behind a switch that is started again. Single machines that are silent are marked earlier, by the Controller.
			"node-monitor-grace-period": "3m",
			// Nodes a second, in place of one in ten seconds: shops are small, and the Controller bounds how many at once. Not 1: while no node at all
			// is Ready, as at every first start, upstream puts in a limiter that lets nothing pass and says that its rate is 1, and to get from there to
			// 1 it changes nothing (SwapLimiter in nodelifecycle/scheduler).
			"node-eviction-rate": "2",
			// More than all. Otherwise upstream stops evictions when more than half of the nodes are not Ready: with the tills off at night, the pods of the
			// next node that dies would stay with it. Who is cut off from the majority does not get here at all.
			"unhealthy-zone-threshold": "1.1",
		},
	}
}
