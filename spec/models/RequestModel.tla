---------------------------- MODULE RequestModel ----------------------------
(* Two requests compete for one tx_id, up to the votes in the first try.     *)
(* Trustee 1 changes its mind, and its answers arrive in any order and       *)
(* repeatedly. Each request needs that trustee for its t approvals.          *)
(* PaymentModel covers the later tries.                                      *)
EXTENDS Model

CONSTANT Answers  \* How many answers trustee 1 gives.

VARIABLES wanted,  \* The requests that trustee 1 approves now.
          arrived  \* The answers of trustee 1 that each side's log has recorded.
modelVars == <<vars, wanted, arrived>>

ForX == Request("a", X, 0)
ForY == Request("a", Y, 0)
Steady(n) == Answer(IF n <= T THEN ForX ELSE ForY, TRUE, 1)
Given == {it \in signed[1] : it.kind = "answer"}

ModelInit ==
    /\ cluster = ClusterWith(FALSE)
    /\ InitWith([n \in Honest |-> When(n > 1, Steady(n))])
    /\ wanted = {}
    /\ arrived = [side \in Sides |-> {}]

\* A node refuses a second approval until its trustee has withdrawn the first.
ChangeMind ==
    /\ Cardinality(Given) < Answers
    /\ \E request \in IF wanted = {} THEN {ForX, ForY} ELSE wanted :
           /\ Sign({1}, Answer(request, wanted = {}, Cardinality(Given) + 1))
           /\ wanted' = {request} \ wanted

Arrive(side) ==
    \E answer \in Given : /\ Read(side, <<AnswerEntry(1, answer)>>)
                          /\ arrived' = [arrived EXCEPT ![side] = @ \cup {answer}]

Proceed(side) ==
    \/ Read(side, <<RequestEntry("request", ForX), RequestEntry("request", ForY)>>
                      \o [k \in 1..N - 1 |-> AnswerEntry(k + 1, Steady(k + 1))])
    \/ ReadOne(side, {ReleaseEntry(ForX, First), ReleaseEntry(ForY, First)})
    \/ \E n \in side, value \in {X, Y} : VoteUnasked({n}, Vote(First, "old", value, 0))
    \/ Has("lost disk") /\ forgotten[1] = {} /\ LoseDisk(1, {})

ModelNext ==
    \/ ChangeMind /\ UNCHANGED arrived
    \/ \E side \in Sides : \/ Arrive(side) /\ UNCHANGED wanted
                           \/ Proceed(side) /\ UNCHANGED <<wanted, arrived>>

Spec == ModelInit /\ [][ModelNext]_modelVars

\* Declining one request does not take back the approval of another.
Replaces(new, old) == new.counter > old.counter /\ (new.request = old.request \/ new.approves)

\* A request is released only with t approvals that no recorded answer has replaced.
ReleaseHasApprovals ==
    [][\A side \in Sides : \A r \in LogOf(side)'.releases \ LogOf(side).releases :
          LET latest == {a \in arrived[side] : \A b \in arrived[side] : ~Replaces(b, a)}
              AnswersOf(n) == IF n = 1 THEN latest ELSE {Steady(n)}
          IN IsQuorum({n \in Trustees : \E a \in AnswersOf(n) : a.approves /\ a.request = r.request},
                      "old")
      ]_modelVars

\* A node votes for a request only while its own trustee approves that request.
VoteIsApproved ==
    [][\A n \in Honest : \A it \in signed'[n] \ signed[n] : it.kind = "vote" =>
          \E request \in IF n = 1 THEN wanted ELSE {Steady(n).request} : request.value = it.choice
      ]_modelVars

\* A fork of the log cannot make one honest approver dissent from another.
ApproversAgree == \A one, other \in Signed({"vote"}) : one.choice = other.choice
=============================================================================
