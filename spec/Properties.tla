----------------------------- MODULE Properties -----------------------------
(* What the protocol guarantees under the assumptions `trustees` and         *)
(* `upgraded` of docs/design/security.md. The properties that need a record of the  *)
(* past or fairness are in the models.                                       *)
EXTENDS Quorate

EveryBallot(Holds(_, _, _)) == \A s \in Range(log) : \A id \in Ids(s) : Holds(s, id, s.ballots[id])
Signed(kinds) == {it \in UNION Range(signed) : it.kind \in kinds}
Proofs(kind) == {it \in Signed({kind}) : IsQuorum(Signers(it), it.rules)}

IdType == [tx : STRING, try : Nat, change : BOOLEAN]
ValueType == [what : STRING, again : STRING]
RequestType == [tx : STRING, value : ValueType, expiry : Int]

IsStatement(it) ==
    CASE it.kind = "answer" -> it.request \in RequestType /\ it.approves \in BOOLEAN
      [] it.kind = "vote" -> it.id \in IdType /\ it.choice \in ValueType /\ it.time \in Int
      [] it.kind = "decision" -> it.id \in IdType /\ it.value \in ValueType /\ it.nonce >= NoNonce
      [] it.kind = "abort" -> it.id \in IdType /\ it.state \in AbortedStates
      [] it.kind = "observation" -> it.id \in IdType /\ it.outcome \in Outcomes /\ it.nonce \in Nat
      [] it.kind = "promise" -> it.tx \in STRING /\ it.rules \in Digests

IsBallot(s, id, b) ==
    /\ id \in IdType /\ b.rules \in Digests /\ b.state \in States
    /\ Voters(b) \subseteq Members(b.rules)
    /\ b.counted \cup DOMAIN b.second \subseteq Voters(b)
    /\ b.lies \subseteq Voters(b) \X {"DOUBLE_VOTING", "MINORITY_VOTE"}
    /\ {b.value, b.requested} \cup VotedValues(b) \cup Range(b.second) \subseteq ValueType
    /\ b.nonce \in NoNonce..s.nextNonce - 1 /\ b.round \in Nat
    /\ b.outcome \in Outcomes \cup {""}
    /\ {b.proven, b.givenUp, b.last, b.superseded} \subseteq BOOLEAN
    /\ b.ending \in {"", "ABORTED", "ENDED"}
    /\ b.ending # "" \/ b.cancellers # {} => EndedWithoutNonce(b)

TypeOK ==
    /\ chain \in Seq([id : IdType, value : ValueType, succeeded : BOOLEAN])
    /\ \A it \in UNION Range(signed) : IsStatement(it)
    /\ \A n \in Honest : forgotten[n] \subseteq signed[n]
    /\ EveryBallot(IsBallot)
    /\ \A s \in Range(log) :
           /\ s.rules \in Digests /\ s.changing \in Ids(s) \cup {NoId}
           /\ s.banned \cup DOMAIN s.proposals \subseteq Members(s.rules)
           /\ s.requests \subseteq RequestType /\ DOMAIN s.makers = s.requests
           /\ s.cancelled \subseteq {r.request : r \in s.releases}
           /\ s.giveUps \cup s.promises \subseteq Members(s.rules) \X STRING
           /\ s.approvals \subseteq Members(s.rules) \X s.requests
           /\ \A r \in s.releases : r.request \in s.requests /\ r \in s.history

\* Nothing is submitted unless t trustees have signed votes for that very value.
SubmittedHasVotes ==
    EveryBallot(LAMBDA s, id, b : IsDecided(b) =>
        IsQuorum({n \in Voters(b) : /\ b.first[n].choice = b.value
                                    /\ n \in Signers(Vote(id, b.rules, b.value, b.first[n].time))},
                 b.rules))

\* No tx_id is paid twice, across all its nonces, its tries, and the ballots that repeat it.
PaidOnce ==
    LET Debt(tx) == IF tx.value.again = "" THEN tx.id.tx ELSE tx.value.again
    IN \A j, k \in Paid : Debt(chain[j]) = Debt(chain[k]) => j = k

\* These proofs need not be in any log. It is enough that somebody could assemble them.
NoCertificateBesideAbort == \A d \in Proofs("decision"), a \in Proofs("abort") : d.id # a.id

\* A ballot that a log has aborted, as Byzantine or otherwise, is never submitted in that log.
AbortedIsNeverSubmitted ==
    EveryBallot(LAMBDA s, id, b :
        IsDecided(b) => \A state \in AbortedStates : Abort(id, b.rules, state) \notin s.history)

NoHonestDoubleVoter ==
    EveryBallot(LAMBDA s, id, b : \A n \in Honest : <<n, "DOUBLE_VOTING">> \notin b.lies)

\* Under `abort`, a dissent that came in time stops the ballot, unless its author was banned for
\* something else.
DissentStopsBallot ==
    EveryBallot(LAMBDA s, id, b : IsDecided(b) /\ ~Outvotes(b.rules) =>
        \A n \in b.counted : b.first[n].choice \in {b.value, Abstention})

\* While no node discards its log, honest nodes sign on only one branch of a fork.
OneBranchSigns ==
    \A one, other \in Signed({"decision", "abort"}) :
        /\ one.id = other.id => one.kind = other.kind
        /\ one.kind = "decision" /\ other.kind = "decision" /\ one.nonce = other.nonce
               => one.id = other.id

\* While no node discards its log, no honest node has promised for an id that is paid after all.
\* That node would have to stop.
NoPromiseIsInVain ==
    \A p \in Signed({"promise"}), d \in Proofs("decision") : d.id.tx # p.tx

\* In a log that has t give-ups for a tx_id, that ballot stays the last one.
GiveUpsAreFinal ==
    EveryBallot(LAMBDA s, id, b :
        b.ending # "" => \A other \in Ids(s) \cup {r.id : r \in s.releases} :
                             other.tx = id.tx => other.try <= id.try)

\* An id has ended only if t members have promised that under the same rules.
EndedHasPromises ==
    EveryBallot(LAMBDA s, id, b : b.ending = "ENDED" => \E p \in Proofs("promise") : p.tx = id.tx)

-----------------------------------------------------------------------------
(* The last properties also need the assumptions `endpoints` and `finality`. *)

\* Clients see every failure as signed by t members, except that of a ballot without a nonce whose
\* abort proof is not in the log yet. No branch pays a ballot with a signed failure.
ResultIsTrue ==
    EveryBallot(LAMBDA s, id, b :
        LET isPaid == \E k \in Paid : chain[k].id = id
        IN /\ b.state = "CONFIRMED" /\ b.nonce # NoNonce =>
                  \E k \in Paid : HasPayload(chain[k], id, b.value)
           /\ b.state = "FAILED" /\ IsDecided(b) => ~isPaid
           /\ EndedWithoutNonce(b) /\ b.proven => ~isPaid)

IsPaid(tx) == \E k \in Paid : chain[k].id.tx = tx

\* If any honest node says NEVER, no branch has paid any try of the id, and none will.
NeverIsNotPaid == EveryBallot(LAMBDA s, id, b : ShowsNever(s, id.tx) => ~IsPaid(id.tx))

\* The promises need not be in any log. On Ethereum this does not hold if nodes switch branches
\* across any change of the rules, so NEVER needs more.
PromisedIsNotPaid == \A p \in Proofs("promise") : ~IsPaid(p.tx)

\* No branch pays a try that a log has started for a request which it has closed as CANCELLED.
CancelledHasNoPaidTry ==
    \A s \in Range(log) : \A it \in Facts(s, {"cancelled"}) :
        \A k \in Paid : chain[k].id \notin TriesOf(s, it.request)

\* A payment never waits for the signatures of former owners, or the reports of former members.
\* Only a payment that t members hold counts, because no node signs on the losing branch of a fork.
NoStrandedPayment ==
    EveryBallot(LAMBDA s, id, b :
        cluster.ethereum /\ b.state = "SUBMITTED" /\ IsHeld(s, OutcomeOf(id, b)) =>
            b.rules = s.rules /\ (b.nonce >= Len(chain) => b.rules = Owners))
=============================================================================
