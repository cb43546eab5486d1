------------------------------ MODULE Requests ------------------------------
(* The entries for requests, their release and their tries. The code is in   *)
(* requests.rs, tries.rs and cancellations.rs of protocol/src/state. The log *)
(* has no clock here, so a request can expire at any moment.                 *)
EXTENDS Log

Request(tx, value, expiry) == [tx |-> tx, value |-> value, expiry |-> expiry]
Cancelled(request) == [kind |-> "cancelled", request |-> request]

BallotsOf(s, tx) == {s.ballots[id] : id \in {it \in Ids(s) : it.tx = tx}}
TriesOf(s, request) ==
    {r.id : r \in {it \in s.history : "kind" \notin DOMAIN it /\ it.request = request}}
IsGivenUp(s, tx) == \E b \in BallotsOf(s, tx) : b.ending # ""

\* A void ballot has ended in a way that allows the next try.
IsVoid(b) ==
    /\ Rule("NoTryAfterGiveUps", b.ending = "")
    /\ \/ EndedWithoutNonce(b) /\ Rule("ProofBeforeRetry", b.proven)
       \/ cluster.ethereum /\ b.outcome = "NONCE_TAKEN" /\ ~b.givenUp
       \* Any other result on the chain uses the tx_id up, even if the ballot is superseded later.
       \/ cluster.ethereum /\ b.superseded /\ b.outcome = ""

\* The first try of a tx_id that is not void.
Frontier(s, tx) ==
    LET void == {id.try : id \in {i \in Ids(s) : i.tx = tx /\ IsVoid(s.ballots[i])}}
    IN Id(tx, CHOOSE try \in 1..Cardinality(void) + 1 : try \notin void /\ 1..try - 1 \subseteq void)

HasEnded(s, tx) ==
    LET b == BallotOrNew(s, Frontier(s, tx))
    IN b.ending = "ENDED" \/ (b.state \in {"CONFIRMED", "FAILED"} /\ IsDecided(b))
IsUsedUp(s, tx) == HasEnded(s, tx) \/ BallotOrNew(s, Frontier(s, tx)).state = "SUBMITTED"

OpenRequest(s, n, name, request) ==
    When(/\ n \in Active(s)
         /\ \A r \in s.requests : r.tx # request.tx \/ r.value # request.value
         /\ ~IsUsedUp(s, request.tx) /\ ~IsGivenUp(s, request.tx)
         /\ Rule("CancelledIsRemembered", Cancelled(request) \notin s.history),
         [s EXCEPT !.requests = @ \cup {request}, !.makers = Put(@, request, name)])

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

\* Row 19. A ballot that has ended stays as it is.
AbortedEarly(b) == IF IsOpen(b) THEN [b EXCEPT !.state = "ABORTED_TIMEOUT", !.value = NoValue] ELSE b

\* Row 19 ends a try, or a ballot of direct votes whose id an approved request needs.
EndEarly(s, id) ==
    LET b == BallotOrNew(s, id)
    IN When(/\ IsOpen(b)
            /\ \/ ReleasesOf(s, id) # {}
               \/ /\ id \in Ids(s) /\ b.state = "COLLECTING"
                  /\ \E r \in s.requests : r.tx = id.tx /\ IsReady(s, r)
            /\ id = Frontier(s, id.tx)
            /\ id \in Ids(s) => IsAtRest(s, id),
            Store(s, id, AbortedEarly(b)))

InForce(s, request) == {r \in s.releases : r.request = request}

\* The try is void, so the request waits for its next release.
Lapse(s, request) ==
    {[s EXCEPT !.releases = @ \ {r}] :
        r \in {q \in InForce(s, request) : request \notin s.cancelled /\ IsVoid(BallotOrNew(s, q.id))}}

Closed(s, request) ==
    LET others == s.requests \ {request}
    IN [s EXCEPT !.requests = others,
                 !.makers = Drop(@, {request}),
                 !.cancelled = @ \ {request},
                 !.releases = @ \ InForce(s, request),
                 !.approvals = {a \in @ : a[2] # request},
                 !.counters = Drop(@, {k \in DOMAIN @ : \A r \in others : r.tx # k[2]})]

\* The request closes in any state but CANCELLED.
Close(s, request) ==
    When(request \in s.requests /\ (InForce(s, request) = {} \/ HasEnded(s, request.tx)),
         Closed(s, request))

-----------------------------------------------------------------------------
(* The requester can cancel its request until a try has a nonce.             *)

ClosedAsCancelled(s, request) == [Closed(s, request) EXCEPT !.history = @ \cup {Cancelled(request)}]

\* The same entry aborts the try, so the order of the log decides a race with the reservation.
Cancel(s, name, request) ==
    LET Aborted(id) == [AbortedEarly(BallotOrNew(s, id)) EXCEPT !.cancellers = {name}]
    IN IF \/ request \notin s.requests \ s.cancelled
          \/ ~Rule("OwnRequest", s.makers[request] = name)
          \/ TriesOf(s, request) # {} /\ IsUsedUp(s, request.tx)
       THEN {}
       ELSE IF InForce(s, request) = {} THEN {ClosedAsCancelled(s, request)}
       ELSE IF Rule("OneCancellation", \A b \in BallotsOf(s, request.tx) : name \notin b.cancellers)
       THEN {[Store(s, r.id, Aborted(r.id)) EXCEPT !.cancelled = @ \cup {request}] :
                r \in InForce(s, request)}
       ELSE {}

\* The request stays open while another branch could pay its try.
FinishCancelling(s, request) ==
    When(/\ request \in s.cancelled
         /\ \A r \in InForce(s, request) : Rule("ProofBeforeCancelled", IsVoid(s.ballots[r.id])),
         ClosedAsCancelled(s, request))
=============================================================================
