package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/users"
)

const aclConfig = "kafka: {sasl: PLAIN}\nacls: {enable: true, super_users: 'User:root'}"

// javaACLs grants and revokes access with kafka-acls, and checks the effect with Kafka's clients.
func javaACLs(n *node) {
	const password = "correct-horse"
	dir := n.TempDir()
	for _, name := range []string{"root", "ana"} {
		u, err := users.NewUser(name, password)
		if err != nil {
			n.Fatal(err)
		}
		if err := client.New(n.Admin, nil).CreateUser(n.ctx, client.NewUser{Name: name, Password: admin.PasswordOf(u)}); err != nil {
			n.Fatal(err)
		}
		login := fmt.Sprintf("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=%q password=%q;\n", name, password)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(login), 0o600); err != nil {
			n.Fatal(err)
		}
	}
	const consume = "--topic app-orders --from-beginning --max-messages 1 --group "
	for _, step := range []struct{ user, tool, args, want string }{
		{"ana", "AclCommand", "--list", `ClusterAuthorizationException`},
		{"root", "AclCommand", "--add --allow-principal User:ana --producer --consumer --topic app- --group app- --resource-pattern-type prefixed", `Adding ACLs`},
		{"root", "AclCommand", "--list --topic app-orders --resource-pattern-type match", `(?s)name=app-, patternType=PREFIXED.*User:ana, host=\*, operation=WRITE, permissionType=ALLOW`},
		{"ana", "ConsoleProducer", "--topic app-orders", ``}, // the next step checks the result
		{"ana", "consumer.ConsoleConsumer", consume + "app-1", `first-record`},
		{"root", "AclCommand", "--remove --force --topic app- --resource-pattern-type prefixed", ``},
		{"ana", "consumer.ConsoleConsumer", consume + "app-2", `a total of 0 messages`}, // the tool only logs the exception
	} {
		args := append(strings.Fields(step.args), "--bootstrap-server", n.Kafka, "--command-config", filepath.Join(dir, step.user))
		if out, errs, _ := n.java(step.tool, "first-record\n", args...); !regexp.MustCompile(step.want).MatchString(out + errs) {
			n.Fatalf("%+v: %s%s", step, tail(out), tail(errs))
		}
	}
}
