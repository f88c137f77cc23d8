# HTTP rules of the JSON API.
type: google.api.Service
config_version: 3
http:
  rules:
    - selector: pbft.v1.CompatService.Order
      post: /request
      body: "*"
    - selector: pbft.v1.CompatService.RequestViewChange
      post: /view_change_request
      body: "*"
    - selector: pbft.v1.ReplyService.Reply
      post: /reply
      body: "*"
    - selector: pbft.v1.ClientService.Submit
      post: /v1/submit
      body: "*"
    - selector: pbft.v1.ClusterService.SubmitGroup
      post: /v1/submit_group
      body: "*"
    - selector: pbft.v1.ReadService.Read
      post: /v1/read
      body: "*"
    - selector: pbft.v1.ClusterService.ReadText
      post: /read
      body: "*"
    - selector: pbft.v1.ClusterService.ListEntries
      get: /v1/entries
    - selector: pbft.v1.ClusterService.Prove
      post: /v1/prove
      body: "*"
    - selector: pbft.v1.ClientService.GetClientInfo
      get: /v1/clients/{client}
    - selector: pbft.v1.ClientService.GetOutcome
      get: /v1/clients/{client}/outcomes/{number}
    - selector: pbft.v1.ConfigurationService.GetConfiguration
      get: /v1/configuration
    - selector: pbft.v1.ReceiptService.GetReceipt
      get: /v1/clients/{client}/receipts/{number}

    - selector: pbft.v1.AdminService.GetStatus
      get: /v1/status
    - selector: pbft.v1.AdminService.ListLog
      get: /v1/log
    - selector: pbft.v1.AdminService.Dump
      get: /v1/dump
    - selector: pbft.v1.AccessService.ListGrants
      get: /v1/grants
    - selector: pbft.v1.ProposalService.ListProposals
      get: /v1/proposals
    - selector: pbft.v1.ClusterService.ListActs
      get: /v1/audit
    - selector: pbft.v1.ClusterService.GetProgram
      get: /v1/program
