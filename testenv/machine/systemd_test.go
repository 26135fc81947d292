package machine

import (
	"strings"
	"testing"
)

// manual returns the shell blocks that follow a heading of the manual's page on running a node.
func manual(t *testing.T, heading string) []string {
	t.Helper()
	_, section, _ := strings.Cut(read(t, repository+"/docs/operate/node.md"), "\n### "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n### ")
	var blocks []string
	for _, rest := range strings.Split(section, "```sh\n")[1:] {
		block, _, _ := strings.Cut(rest, "```")
		blocks = append(blocks, block)
	}
	if len(blocks) == 0 {
		t.Fatalf("the manual has no commands under %q", heading)
	}
	return blocks
}

// localTopic creates a topic with a replica on each broker, and writes to it.
func localTopic(t *testing.T, g *guest, brokers ...string) *topic {
	t.Helper()
	p := &topic{guest: g, brokers: brokers, name: "orders", partitions: 3, replicas: int16(len(brokers))}
	p.create(t)
	p.write(t)
	return p
}

func TestSystemd(t *testing.T) {
	g := newGuest(t, systemd, "1G")
	g.boot(t)
	// The request is not repeated, because the start returns only once the node is ready.
	const ready = "curl --silent --show-error --fail 127.0.0.1:8092/readyz"
	g.run(t, "cd /mnt/checkout\n"+manual(t, "systemd")[0]+ready)
	orders := localTopic(t, g, "127.0.0.1:9092")

	const mainPID = "systemctl show --value --property MainPID strandline"
	pid := g.run(t, mainPID)
	g.expect(t, "cat /proc/"+pid+"/status", "NoNewPrivs:\t1", "Seccomp:\t2", "CapBnd:\t0000000000000000")

	t.Log("a reload reads the new token, in the same process")
	g.run(t, "openssl rand -hex 32 >/etc/strandline/tokens; systemctl reload strandline")
	g.awaitScript(t, `curl -sSf -H "Authorization: Bearer $(</etc/strandline/tokens)" 127.0.0.1:8092/v1/topics`)
	g.run(t, "[[ $("+mainPID+") == "+pid+" ]]")

	t.Log("systemd restarts a node that has crashed")
	g.run(t, "kill -KILL "+pid)
	orders.verify(t)
	orders.write(t)

	t.Log("a stop is clean, and a start with a typo fails for good")
	const show = "systemctl show --property ActiveState,ExecMainStatus,Result strandline"
	g.expect(t, "systemctl stop strandline; "+show, "ActiveState=inactive", "ExecMainStatus=0", "Result=success")
	g.expect(t, `echo 'bukket: x' >>/etc/strandline/strandline.yaml
		if systemctl start strandline; then exit 1; fi
		sed -i '$d' /etc/strandline/strandline.yaml
		`+show, "ActiveState=failed", "ExecMainStatus=78")

	t.Log("the node starts with the machine")
	g.reboot(t)
	g.awaitScript(t, "systemctl is-active strandline")
	orders.verify(t)
	orders.write(t)
}
