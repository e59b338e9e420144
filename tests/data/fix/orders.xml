<!-- A dictionary for unit tests of both languages, with each type of value, a component, and nested groups. -->
<fix>
  <messages>
    <message name="NewOrderSingle" msgtype="D">
      <field name="ClOrdID" required="Y"/>
      <field name="Side" required="Y"/>
      <component name="Details" required="N"/>
    </message>
    <message name="OrderCancelRequest" msgtype="F">
      <field name="OrigClOrdID" required="Y"/>
    </message>
    <message name="ExecutionReport" msgtype="8">
      <field name="ClOrdID" required="Y"/>
      <field name="OrdStatus" required="Y"/>
      <component name="Details" required="N"/>
    </message>
  </messages>
  <components>
    <component name="Details">
      <field name="OrderQty" required="N"/>
      <field name="Price" required="N"/>
      <field name="ExecInst" required="N"/>
      <field name="TransactTime" required="N"/>
      <field name="TradeDate" required="N"/>
      <field name="LocateReqd" required="N"/>
      <field name="Text" required="N"/>
      <field name="EncodedTextLen" required="N"/>
      <field name="EncodedText" required="N"/>
      <field name="Priority" required="N"/>
      <field name="OpenTime" required="N"/>
      <field name="Password" required="N"/>
      <group name="NoPartyIDs" required="N">
        <field name="PartyID" required="Y"/>
        <field name="PartyRole" required="N"/>
        <group name="NoPartySubIDs" required="N">
          <field name="PartySubID" required="Y"/>
        </group>
      </group>
    </component>
  </components>
  <fields>
    <field number="11" name="ClOrdID" type="STRING"/>
    <field number="18" name="ExecInst" type="MULTIPLEVALUESTRING"><value enum="6"/><value enum="G"/></field>
    <field number="38" name="OrderQty" type="QTY"/>
    <field number="39" name="OrdStatus" type="CHAR"><value enum="0"/><value enum="4"/><value enum="8"/></field>
    <field number="41" name="OrigClOrdID" type="STRING"/>
    <field number="44" name="Price" type="PRICE"/>
    <field number="54" name="Side" type="CHAR"><value enum="1"/><value enum="2"/></field>
    <field number="60" name="TransactTime" type="UTCTIMESTAMP"/>
    <field number="75" name="TradeDate" type="LOCALMKTDATE"/>
    <field number="114" name="LocateReqd" type="BOOLEAN"/>
    <field number="380" name="BusinessRejectReason" type="INT">
      <value enum="0"/><value enum="2"/><value enum="3"/><value enum="4"/><value enum="5"/>
    </field>
    <field number="448" name="PartyID" type="STRING"/>
    <field number="452" name="PartyRole" type="INT"><value enum="1"/><value enum="11"/></field>
    <field number="453" name="NoPartyIDs" type="NUMINGROUP"/>
    <field number="523" name="PartySubID" type="STRING"/>
    <field number="802" name="NoPartySubIDs" type="NUMINGROUP"/>
    <field number="5001" name="Priority" type="INT"/>
    <field number="70000" name="OpenTime" type="UTCTIMEONLY"/>
  </fields>
</fix>
