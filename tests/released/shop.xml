<!-- The dictionary of the FIX gateway in shop.py. The recorded data has its digest, so never change it. -->
<fix>
  <messages>
    <message name="NewOrderSingle" msgtype="D">
      <field name="ClOrdID" required="Y"/>
      <field name="OrderQty" required="Y"/>
    </message>
    <message name="ExecutionReport" msgtype="8">
      <field name="ClOrdID" required="Y"/>
      <field name="OrdStatus" required="Y"/>
      <field name="Text" required="N"/>
    </message>
  </messages>
  <fields>
    <field number="11" name="ClOrdID" type="STRING"/>
    <field number="38" name="OrderQty" type="QTY"/>
    <field number="39" name="OrdStatus" type="CHAR"><value enum="0"/></field>
  </fields>
</fix>
