package monitor

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

// quorumAdvice says what to do about a missing quorum.
const quorumAdvice = "start the nodes that are down, or repair the network between the peer ports; the cluster " +
	"continues by itself once a majority is back. If their disks are lost, keep the remaining data " +
	"directories and see vipkv cluster recover --help"

// diagnose explains why the call for the status has failed with the error cause. If the cluster did not answer, it asks
// each endpoint directly, and prints the result.
func diagnose(ctx context.Context, a *cli.App, cl *client.Client, cause error) error {
	if code, _ := cli.Explain(cause); code != cli.ExitUnavailable || ctx.Err() != nil {
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, cli.ProbeTimeout)
	defer cancel()
	return showEndpoints(a, cl.Probe(ctx), cause)
}

// showEndpoints prints the result of a probe, and returns the error with which the command ends.
func showEndpoints(a *cli.App, states []client.EndpointState, cause error) error {
	var problems []string
	answering, ready := 0, 0
	for _, s := range states {
		problems = append(problems, endpointProblems(s)...)
		if s.Err == nil {
			answering++
		}
		if s.Ready {
			ready++
		}
	}
	switch {
	case answering == 0:
		return cli.Failf(cli.ExitUnavailable, "check --endpoints, that the nodes run, and their logs; "+
			"/readyz on a node's HTTP port says why it waits", "no node answers:\n  %s", strings.Join(problems, "\n  "))
	case len(problems) == 0:
		return cli.Failf(cli.ExitUnavailable, "all endpoints answer and are ready; try again, or raise --timeout", "%w", cause)
	}
	problems = append([]string{"no node gave the cluster's status in time"}, problems...)
	advice := quorumAdvice
	if ready > 0 {
		advice = "a node that is ready has lately reached a quorum: try again with it in --endpoints, or raise --timeout"
	}
	var err error
	if a.JSON {
		err = a.PrintJSON(cli.Object{"healthy": false, "problems": problems, "advice": advice,
			"endpoints": endpointsJSON(states), "nodes": []cli.Object{}, "placement_leader_node": 0})
	} else {
		err = printEndpoints(a, states, answering, problems)
	}
	if err != nil {
		return err
	}
	return cli.ProblemsError(problems, advice)
}

// endpointProblems describes what is wrong at an endpoint.
func endpointProblems(s client.EndpointState) (problems []string) {
	switch {
	case s.Err != nil:
		return []string{fmt.Sprintf("%s does not answer: %s", s.Endpoint, failureText(s.Err))}
	case s.Node == 0:
		return []string{s.Endpoint + " answers, but its version does not say which nodes it reaches"}
	}
	name := fmt.Sprintf("node %d (%s)", s.Node, s.Endpoint)
	if len(s.Unreached) > 0 {
		text := fmt.Sprintf("%s gets no answer from %s", name, strings.Join(cli.NodeNames(s.Unreached), ", "))
		if reached := s.Nodes - len(s.Unreached); reached <= s.Nodes/2 {
			text += fmt.Sprintf(": it has %d of %d nodes, and a majority is %d", reached, s.Nodes, s.Nodes/2+1)
		}
		problems = append(problems, text)
	}
	if !s.Ready {
		problems = append(problems, name+" is not ready: the placement driver does not answer it")
	}
	return problems
}

// failureText returns the reason for a failed probe, without the wrapping that gRPC adds.
func failureText(err error) string {
	s := status.Convert(err)
	if s.Code() == codes.DeadlineExceeded {
		return "timed out"
	}
	text := s.Message()
	if inner, ok := strings.CutPrefix(text, `connection error: desc = "`); ok {
		text = strings.ReplaceAll(strings.TrimSuffix(inner, `"`), `\"`, `"`)
	}
	return strings.TrimPrefix(strings.TrimPrefix(text, "transport: "), "Error while dialing: ")
}

func endpointsJSON(states []client.EndpointState) (out []cli.Object) {
	for _, s := range states {
		o := cli.Object{"endpoint": s.Endpoint, "answers": s.Err == nil}
		if s.Err != nil {
			o["error"] = failureText(s.Err)
		} else if s.Node != 0 {
			o["node"], o["ready"], o["known_nodes"] = s.Node, s.Ready, s.Nodes
			o["unreached_nodes"] = append([]uint64{}, s.Unreached...)
		}
		out = append(out, o)
	}
	return out
}

func printEndpoints(a *cli.App, states []client.EndpointState, answering int, problems []string) error {
	if err := a.Printf("the cluster gives no status; %d of %d endpoints answer\n\n", answering, len(states)); err != nil {
		return err
	}
	rows := [][]string{{"ENDPOINT", "STATE", "NODE", "REACHES"}}
	for _, s := range states {
		switch {
		case s.Err != nil:
			rows = append(rows, []string{s.Endpoint, "no answer"})
		case s.Node == 0:
			rows = append(rows, []string{s.Endpoint, "answers"})
		default:
			state := "not ready"
			if s.Ready {
				state = "ready"
			}
			rows = append(rows, []string{s.Endpoint, state, cli.U64(s.Node),
				fmt.Sprintf("%d of %d nodes", s.Nodes-len(s.Unreached), s.Nodes)})
		}
	}
	if err := a.Table(rows); err != nil {
		return err
	}
	return a.PrintProblems(problems)
}
