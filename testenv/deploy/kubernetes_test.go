package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

type statefulSet struct {
	Metadata struct{ Name string }
	Spec     struct {
		ServiceName          string
		Replicas             int
		Ordinals             struct{ Start int }
		Template             struct{ Spec podSpec }
		VolumeClaimTemplates []struct{ Metadata struct{ Name string } }
	}
}

type podSpec struct {
	TerminationGracePeriodSeconds int
	Containers                    []struct {
		Env []struct {
			Name, Value string
			ValueFrom   struct{ FieldRef struct{ FieldPath string } }
		}
		Ports []struct {
			Name          string
			ContainerPort int
		}
		VolumeMounts []struct{ Name, MountPath string }

		StartupProbe, ReadinessProbe, LivenessProbe probe
	}
	Volumes []struct {
		Name   string
		Secret struct{ SecretName string }
	}
}

type probe struct{ HTTPGet struct{ Path, Port string } }

// pod returns the node that Kubernetes would start for an ordinal.
func (set statefulSet) pod(t *testing.T, ordinal int) node {
	t.Helper()
	spec, name := set.Spec.Template.Spec, fmt.Sprint(set.Metadata.Name, "-", ordinal)
	n := containerNode(t, name+"."+set.Spec.ServiceName+".logs.svc")
	n.grace = time.Duration(spec.TerminationGracePeriodSeconds) * time.Second
	fields := map[string]string{"metadata.name": name, "metadata.namespace": "logs", "metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(ordinal)}
	for _, e := range spec.Containers[0].Env {
		for earlier, value := range n.env {
			e.Value = strings.ReplaceAll(e.Value, "$("+earlier+")", value)
		}
		n.env[e.Name] = cmp.Or(e.Value, fields[e.ValueFrom.FieldRef.FieldPath])
	}
	for _, mount := range spec.Containers[0].VolumeMounts {
		switch mount.Name {
		case set.Spec.VolumeClaimTemplates[0].Metadata.Name:
			n.volume = mount.MountPath
		case "tokens":
			n.tokenFile = mount.MountPath + "/tokens"
		}
	}
	return n
}

func TestKubernetes(t *testing.T) {
	var first any
	check(t, yaml.Unmarshal([]byte(read(t, files+"kubernetes.yaml")), &first))
	asJSON, err := json.Marshal(first) // The JSON decoder matches camel-case keys without tags.
	check(t, err)
	var set statefulSet
	check(t, json.Unmarshal(asJSON, &set))

	s := newSite(t)
	env := s.clusterStorage()
	pods := make([]node, set.Spec.Replicas)
	for i := range pods {
		pods[i] = set.pod(t, i)
		maps.Copy(pods[i].env, env)
	}
	admin := s.start(pods...)[0].Admin

	container, ports := set.Spec.Template.Spec.Containers[0], map[string]string{}
	for _, port := range container.Ports {
		ports[port.Name] = s.resolve(fmt.Sprint(pods[1].host, ":", port.ContainerPort))
	}
	for _, p := range []probe{container.StartupProbe, container.ReadinessProbe, container.LivenessProbe} {
		s.get(ports[p.HTTPGet.Port]+p.HTTPGet.Path, "")
	}
	s.get(ports["metrics"]+"/metrics", "")

	s.roundTrip(ports["kafka"], len(pods), s.createUser(admin))
}
