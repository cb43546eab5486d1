------------------------------ MODULE Requests ------------------------------
(* The entries for requests, their release and their tries. The code is in   *)
(* state/requests.rs and state/tries.rs. The log has no clock here, so a     *)
(* request can expire at any moment. That covers its cancellation too.       *)
EXTENDS Log

Request(tx, value, expiry) == [tx |-> tx, value |-> value, expiry |-> expiry]

\* A void ballot has ended in a way that allows the next try.
IsVoid(b) ==
    \/ EndedWithoutNonce(b) /\ Rule("ProofBeforeRetry", b.proven)
    \/ cluster.ethereum /\ (b.superseded \/ (b.outcome = "NONCE_TAKEN" /\ ~b.givenUp))

\* The first try of a tx_id that is not void.
Frontier(s, tx) ==
    LET void == {id.try : id \in {i \in Ids(s) : i.tx = tx /\ IsVoid(s.ballots[i])}}
    IN Id(tx, CHOOSE try \in 1..Cardinality(void) + 1 : try \notin void /\ 1..try - 1 \subseteq void)

HasEnded(s, tx) ==
    LET b == BallotOrNew(s, Frontier(s, tx))
    IN b.state \in {"CONFIRMED", "FAILED"} /\ IsDecided(b)
IsUsedUp(s, tx) == HasEnded(s, tx) \/ BallotOrNew(s, Frontier(s, tx)).state = "SUBMITTED"

OpenRequest(s, n, request) ==
    When(/\ n \in Active(s)
         /\ \A r \in s.requests : r.tx # request.tx \/ r.value # request.value
         /\ ~IsUsedUp(s, request.tx),
         [s EXCEPT !.requests = @ \cup {request}])

\* An approval replaces the member's other approval for the tx_id. Declining equals withdrawing.
RecordAnswer(s, n, answer) ==
    LET request == answer.request
        key == <<n, request.tx>>
        approval == <<n, request>>
    IN When(/\ request \in s.requests
            /\ n \in Signers(answer)
            /\ n \in Active(s) \/ (~answer.approves /\ approval \in s.approvals)
            /\ Rule("AnswerCounter", key \in DOMAIN s.counters => answer.counter > s.counters[key]),
            [s EXCEPT !.counters = Put(@, key, answer.counter),
                      !.approvals = IF answer.approves
                                    THEN {a \in @ : <<a[1], a[2].tx>> # key} \cup {approval}
                                    ELSE @ \ {approval}])

IsReady(s, request) ==
    /\ request \in s.requests
    /\ s.changing = NoId
    /\ \A r \in s.releases : r.request.tx # request.tx
    /\ Rule("ApprovalQuorum", IsQuorum({n \in Active(s) : <<n, request>> \in s.approvals}, s.rules))

\* On Ethereum, a later try has the payment marker of the first.
ValueOfTry(request, id) ==
    IF cluster.ethereum /\ id.try > 1 /\ request.value.again = "" /\ Keeps("TriesShareMarker")
    THEN Value(request.value.what, request.tx)
    ELSE request.value

Release(s, request, id) ==
    LET release == [request |-> request, id |-> id, value |-> ValueOfTry(request, id)]
    IN When(id \notin Ids(s) /\ IsReady(s, request) /\ id = Frontier(s, request.tx),
            [s EXCEPT !.releases = @ \cup {release}, !.history = @ \cup {release}])

\* Row 19 ends a try, or a ballot of direct votes whose id an approved request needs.
EndEarly(s, id) ==
    LET b == BallotOrNew(s, id)
    IN When(/\ IsOpen(b)
            /\ \/ ReleasesOf(s, id) # {}
               \/ /\ id \in Ids(s) /\ b.state = "COLLECTING"
                  /\ \E r \in s.requests : r.tx = id.tx /\ IsReady(s, r)
            /\ id = Frontier(s, id.tx)
            /\ id \in Ids(s) => IsAtRest(s, id),
            Store(s, id, [b EXCEPT !.state = "ABORTED_TIMEOUT", !.value = NoValue]))

\* The try is void, so the request waits for its next release.
Lapse(s, request) ==
    {[s EXCEPT !.releases = @ \ {r}] :
        r \in {q \in s.releases : q.request = request /\ IsVoid(BallotOrNew(s, q.id))}}

Close(s, request) ==
    LET releases == {r \in s.releases : r.request = request}
        others == s.requests \ {request}
    IN When(request \in s.requests /\ (releases = {} \/ HasEnded(s, request.tx)),
            [s EXCEPT !.requests = others,
                      !.releases = @ \ releases,
                      !.approvals = {a \in @ : a[2] # request},
                      !.counters = Drop(@, {k \in DOMAIN @ : \A r \in others : r.tx # k[2]})])
=============================================================================
