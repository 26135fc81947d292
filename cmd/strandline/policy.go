package main

import "github.com/spf13/cobra"

func policyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "policy",
		Short: "Retention policies that are WebAssembly modules",
		Long: `A topic can leave to a policy what expires and what leaves local disk: a WebAssembly
module that is asked about the segments of each partition. It only proposes; holds,
consumers, floors and the order of the log are kept whatever it says.

  strandline policy explain orders keep.wasm
  strandline policy push keep.wasm
  strandline policy activate orders keep
  strandline policy status orders`,
	}
	group(cmd)
	cmd.AddCommand(policyNewCommand(), policyBuildCommand(), policyAttachCommand(), policyTestCommand(), policyBenchCommand())
	cmd.AddCommand(policyInspectCommand(), policySignCommand(), policyVerifyCommand(), policyPushCommand(), policyActivateCommand(), policyListCommand(), policyStatusCommand(), policyExplainCommand(), policyJournalCommand(), policyRollbackCommand(), policyDeleteCommand())
	return cmd
}
