version: v2
clean: true
managed:
  enabled: true
  override:
    - file_option: go_package
      value: github.com/quorate/quorate/sdk/go/quoratev1
# buf treats the files that `types` selects only indirectly as imports.
plugins:
  - local: [go, tool, protoc-gen-go]
    out: quoratev1
    opt: module=github.com/quorate/quorate/sdk/go/quoratev1
    include_imports: true
  - local: [go, tool, protoc-gen-go-grpc]
    out: quoratev1
    opt: module=github.com/quorate/quorate/sdk/go/quoratev1
    include_imports: true
inputs:
  - directory: ../../proto
    # Go modules must contain their generated code, so leave out what only nodes and operators use.
    types:
      - quorate.v1.VoteService.Submit
      - quorate.v1.VoteService.SubmitStream
      - quorate.v1.VoteService.Status
      - quorate.v1.VoteService.Watch
      - quorate.v1.VoteService.List
      - quorate.v1.VoteService.GetCertificate
      - quorate.v1.VoteService.GetRules
      - quorate.v1.VoteService.Simulate
      - quorate.v1.RequestService
      - quorate.v1.PolicyService
      - quorate.v1.VoteStatement
      - quorate.v1.DecisionStatement
      - quorate.v1.AbortStatement
      - quorate.v1.ObservationStatement
      - quorate.v1.AccusationStatement
      - quorate.v1.PbftVoteStatement
      - quorate.v1.RulesDocument
      - quorate.v1.MemberRecord
      - quorate.v1.Payload
      - quorate.v1.EvmCall
      - quorate.v1.BitcoinPayment
      - quorate.v1.CosmosPayment
      - quorate.v1.SolanaPayment
